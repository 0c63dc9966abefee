import { equalPrefix, formatIp, formatPrefix, tryParsePrefix } from "../lib/address.ts";
import { DRIVER, type EngineNetwork, MANAGED, type NetworkSpec } from "./engine.ts";
import { type DockerOverlay, describePools } from "./overlay.ts";

/** The changes needed to give every overlay a Docker network. */
export interface NetworkPlan {
  /** IDs of the networks to remove. Remove these networks first, because a new network may reuse a name. */
  readonly remove: readonly string[];
  readonly create: readonly NetworkSpec[];
  /** Descriptions of conflicts that the operator must resolve. */
  readonly conflicts: readonly string[];
  /**
   * Reasons why this Docker version cannot use an overlay. These reasons are separate from `conflicts`, so that the
   * default `dcos6` overlay does not cause a warning.
   */
  readonly skipped: readonly string[];
}

const DETACH = "stop or disconnect all of the network's Docker containers on this host";

/** The first API version that supports IPv6-only networks (Docker 28). */
const MIN_IPV6_ONLY_API = [1, 48] as const;

/**
 * Plans network changes without side effects. A network is removed only if it has the {@link MANAGED} label, has no
 * containers, and its overlay or subnets are no longer assigned to this node.
 */
export function planNetworks(
  overlays: readonly DockerOverlay[],
  networks: readonly EngineNetwork[],
  apiVersion: string,
): NetworkPlan {
  const remove: string[] = [];
  const create: NetworkSpec[] = [];
  const conflicts: string[] = [];
  const skipped: string[] = [];
  for (const overlay of overlays) {
    const present = networks.find(({ name }) => name === overlay.name);
    if (present !== undefined && matchesOverlay(present, overlay)) continue;
    const obstacle = findNetworkConflict(overlay, networks);
    if (obstacle !== undefined) {
      conflicts.push(obstacle);
      continue;
    }
    if (present !== undefined) remove.push(present.id);
    const limitation = checkIpv6OnlySupport(overlay, apiVersion);
    if (limitation === undefined) create.push(buildNetworkSpec(overlay));
    else skipped.push(limitation);
  }
  for (const network of networks.filter(isManaged)) {
    if (overlays.some(({ name }) => name === network.name)) continue;
    if (network.endpoints.length === 0) remove.push(network.id);
    else conflicts.push(`network ${network.name} belongs to a deleted overlay but still has containers: ${DETACH}`);
  }
  return { remove, create, conflicts, skipped };
}

export function isManaged({ driver, labels }: EngineNetwork): boolean {
  return driver === DRIVER && labels[MANAGED] === "true";
}

function matchesOverlay({ driver, pools }: EngineNetwork, overlay: DockerOverlay): boolean {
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
  if (network === undefined || matchesOverlay(network, overlay)) return undefined;
  const { name, driver, endpoints } = network;
  if (!isManaged(network)) {
    return `network ${name} (driver ${driver}) has the name of an overlay and was not created by this agent: remove the network`;
  }
  if (endpoints.length === 0) return undefined;
  return `network ${name} must be recreated with ${describePools(overlay)} but still has containers: ${DETACH}`;
}

function checkIpv6OnlySupport({ name, pools }: DockerOverlay, apiVersion: string): string | undefined {
  if (pools.some(({ pool }) => pool.ip.family === 4)) return undefined;
  const [major = 0, minor = 0] = apiVersion.split(".").map(Number);
  const [minMajor, minMinor] = MIN_IPV6_ONLY_API;
  if (major > minMajor || (major === minMajor && minor >= minMinor)) return undefined;
  return `overlay ${name} is IPv6-only, which this Docker version (API ${apiVersion}) does not support: use Docker 28 or later`;
}

function buildNetworkSpec({ name, pools }: DockerOverlay): NetworkSpec {
  return {
    name,
    overlay: name,
    pools: pools.map(({ pool, gateway }) => ({ subnet: formatPrefix(pool), gateway: formatIp(gateway) })),
    ipv4: pools.some(({ pool }) => pool.ip.family === 4),
    ipv6: pools.some(({ pool }) => pool.ip.family === 6),
  };
}
