import { formatIp, formatPrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { ADDRESS_SPACE } from "./lease.ts";
import type { NetworkOptions } from "./network-options.ts";
import { type DockerOverlay, isFlat } from "./overlay.ts";
import type { NetworkRecord, RecordedPool } from "./record.ts";
import type { PoolData } from "./request.ts";

// A bound network uses Docker's `null` IPAM driver, so Docker knows nothing about its addresses. The network driver
// allocates them from the overlay that the network's options name.

/** The name of Docker's IPAM driver that allocates nothing, and of that driver's address space. */
export const NULL_IPAM = "null";
/** The options of `docker network create` for a bound network. */
export const BINDING_OPTIONS = `--ipam-driver ${NULL_IPAM} -o network=NAME`;

/** A cluster network that is created if it does not exist. */
export interface ClusterNetworkRequest {
  readonly name: string;
  readonly internal: boolean;
  readonly project?: string;
  readonly ipv6?: boolean;
}

/** Returns the overlay to which a new network is bound, if any. Throws `invalid` if the options are inconsistent. */
export function readBinding(
  { network, overlay }: NetworkOptions,
  pools: readonly PoolData[],
  overlays: readonly DockerOverlay[],
): string | undefined {
  const name = network ?? overlay;
  if (pools.length === 0 || pools.some(({ addressSpace }) => addressSpace !== NULL_IPAM)) {
    if (network === undefined) return undefined;
    // Docker passes static addresses only to an IPAM driver, so a flat network can use the dcos IPAM driver instead.
    const usesOwnIpam = pools.every(({ addressSpace }) => addressSpace === ADDRESS_SPACE);
    if (usesOwnIpam && isFlat(overlays.find((each) => each.name === network))) return undefined;
    throw new NetError("invalid", {
      tried: `connect a Docker network to cluster network ${network}`,
      reason: "the cluster assigns the subnet and addresses, so the Docker network cannot have its own IPAM",
      remedy: `specify --ipam-driver ${NULL_IPAM} and omit --subnet; in Compose, set ipam.driver to "${NULL_IPAM}"`,
    });
  }
  if (name !== undefined) return name;
  throw new NetError("invalid", {
    tried: `create a network with --ipam-driver ${NULL_IPAM}`,
    reason: "no cluster network is specified",
    remedy: "add -o network=NAME",
  });
}

/** Throws `conflict` if a Docker network's settings contradict its overlay. */
export function checkBinding(overlay: DockerOverlay, internal: boolean, project?: string): void {
  const tried = `use cluster network ${overlay.name}`;
  if (internal !== (overlay.internal === true)) {
    throw new NetError("conflict", {
      tried,
      reason: `only the ${internal ? "Docker" : "cluster"} network is internal`,
      remedy: `create the Docker network ${internal ? "without" : "with"} --internal, or choose another name`,
    });
  }
  if (project === undefined || project === overlay.project) return;
  throw new NetError("conflict", {
    tried: `${tried} for project ${project}`,
    reason: `the network belongs to ${overlay.project === undefined ? "no project" : `project ${overlay.project}`}`,
    remedy: "choose another network name, or omit the project option",
  });
}

/** Throws `invalid` for an internal network that would share its subnet and bridge with other containers. */
export function checkInternal({ internal, isLocal }: NetworkRecord, overlay: DockerOverlay): void {
  if (!internal || isLocal === true || overlay.internal === true) return;
  throw new NetError("invalid", {
    tried: `create an internal network on overlay ${overlay.name}`,
    reason: "that overlay is not internal, so its other containers could reach the network",
    remedy: `create the network with --internal ${BINDING_OPTIONS}`,
  });
}

/** Returns the field that marks the record of a flat network. */
export function toFlatField(overlay: DockerOverlay): Pick<NetworkRecord, "isFlat"> {
  return isFlat(overlay) ? { isFlat: true } : {};
}

export function toBoundPools({ pools }: DockerOverlay): RecordedPool[] {
  return pools.map(({ pool, gateway }) => ({ pool: formatPrefix(pool), gateway: formatIp(gateway), aux: [] }));
}

/** Returns false if the overlay was deleted or has other subnets than the record. */
export function hasCurrentPools({ pools }: NetworkRecord, overlay: DockerOverlay | undefined): boolean {
  return overlay !== undefined && JSON.stringify(pools) === JSON.stringify(toBoundPools(overlay));
}
