import { equalPrefix, type Family, formatIp, formatPrefix, tryParsePrefix } from "../lib/address.ts";
import { NULL_IPAM } from "./binding.ts";
import { DRIVER, type EngineNetwork, MANAGED, type NetworkSpec } from "./engine.ts";
import { type DockerOverlay, describePools, isFlat } from "./overlay.ts";

/** The changes needed to give every overlay a Docker network, unless a Compose project owns the overlay. */
export interface NetworkPlan {
  /** IDs of the networks to remove. Remove these networks first, because a new network may reuse a name. */
  readonly remove: readonly string[];
  readonly create: readonly NetworkSpec[];
  /** Descriptions of conflicts that the operator must resolve. */
  readonly conflicts: readonly string[];
}

const DETACH = "stop or disconnect all of the network's Docker containers on this host";

/** The first API version that supports IPv6-only networks, and IPv6 with the `null` IPAM driver. */
const DOCKER_28_API = [1, 48] as const;

/**
 * Plans network changes without side effects. A network is removed only if it has the {@link MANAGED} label, has no
 * containers, and its overlay or subnets are no longer assigned to this node.
 */
export function planNetworks(
  nodeOverlays: readonly DockerOverlay[],
  networks: readonly EngineNetwork[],
  apiVersion: string,
): NetworkPlan {
  const overlays = nodeOverlays.filter(({ project }) => project === undefined);
  const remove: string[] = [];
  const create: NetworkSpec[] = [];
  const conflicts: string[] = [];
  for (const overlay of overlays) {
    const present = networks.find(({ name }) => name === overlay.name);
    if (present !== undefined && matchesOverlay(present, overlay)) continue;
    const obstacle = findNetworkConflict(overlay, networks);
    if (obstacle !== undefined) {
      conflicts.push(obstacle);
      continue;
    }
    if (present !== undefined) remove.push(present.id);
    create.push(buildNetworkSpec(overlay, apiVersion));
  }
  for (const network of networks.filter(isManaged)) {
    if (overlays.some(({ name }) => name === network.name)) continue;
    if (network.endpoints.length === 0) remove.push(network.id);
    else conflicts.push(`network ${network.name} belongs to a deleted overlay but still has containers: ${DETACH}`);
  }
  return { remove, create, conflicts };
}

/** Returns true if the network is managed and no longer matches an overlay, so that it is removed once it is empty. */
export function isOutdated(network: EngineNetwork, overlays: readonly DockerOverlay[]): boolean {
  const overlay = overlays.find(({ name, project }) => name === network.name && project === undefined);
  return isManaged(network) && (overlay === undefined || !matchesOverlay(network, overlay));
}

export function isManaged({ driver, labels }: EngineNetwork): boolean {
  return driver === DRIVER && labels[MANAGED] === "true";
}

function matchesOverlay(network: EngineNetwork, overlay: DockerOverlay): boolean {
  const { driver, ipamDriver, options, internal, pools } = network;
  const hasSameAccess = internal === (overlay.internal === true);
  if (ipamDriver === NULL_IPAM) {
    const isBound = driver === DRIVER && (options["network"] ?? options["overlay"]) === overlay.name;
    // An IPv6-only network that an older engine needed keeps working after an upgrade of the engine.
    const mayBeBound = (overlay.closed === true && !isFlat(overlay)) || !hasFamily(overlay, 4);
    return isBound && hasSameAccess && (mayBeBound || !isManaged(network));
  }
  if (overlay.closed === true && (ipamDriver !== DRIVER || !hasSameAccess)) return false;
  const subnets = pools.map(({ subnet }) => tryParsePrefix(subnet));
  return (
    driver === DRIVER &&
    subnets.length === overlay.pools.length &&
    overlay.pools.every(({ pool }) => subnets.some((subnet) => subnet !== undefined && equalPrefix(subnet, pool)))
  );
}

/** Returns the reason why the overlay's Docker network cannot be created or recreated, if there is one. */
export function findNetworkConflict(overlay: DockerOverlay, networks: readonly EngineNetwork[]): string | undefined {
  const network = networks.find(({ name }) => name === overlay.name);
  if (network === undefined || overlay.project !== undefined || matchesOverlay(network, overlay)) return undefined;
  const { name, driver, endpoints } = network;
  if (!isManaged(network)) {
    return `network ${name} (driver ${driver}) has the name of an overlay and was not created by this agent: remove the network`;
  }
  if (endpoints.length === 0) return undefined;
  return `network ${name} must be recreated with ${describePools(overlay)} but still has containers: ${DETACH}`;
}

function hasFamily({ pools }: DockerOverlay, family: Family): boolean {
  return pools.some(({ pool }) => pool.ip.family === family);
}

function isDocker28(apiVersion: string): boolean {
  const [major = 0, minor = 0] = apiVersion.split(".").map(Number);
  const [minMajor, minMinor] = DOCKER_28_API;
  return major > minMajor || (major === minMajor && minor >= minMinor);
}

function buildNetworkSpec(overlay: DockerOverlay, apiVersion: string): NetworkSpec {
  const { name, pools, closed, internal = false } = overlay;
  const [ipv4, ipv6] = [hasFamily(overlay, 4), hasFamily(overlay, 6)];
  const isOldEngine = !isDocker28(apiVersion);
  if ((closed === true && !isFlat(overlay)) || (isOldEngine && !ipv4)) {
    // Older engines accept only IPv4 with the `null` IPAM driver, but configure any address that the driver returns.
    return { name, overlay: name, pools: [], internal, ipv4: ipv4 || isOldEngine, ipv6: ipv6 && !isOldEngine };
  }
  return {
    name,
    overlay: name,
    pools: pools.map(({ pool, gateway }) => ({ subnet: formatPrefix(pool), gateway: formatIp(gateway) })),
    ...(isFlat(overlay) && { ipamDriver: DRIVER, internal }),
    ipv4,
    ipv6,
  };
}
