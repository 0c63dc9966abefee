import type { HeldLease, LostLease } from "../ipam/directory.ts";
import { leaseNetwork } from "../ipam/docker-network.ts";
import { completeRangeSets, type RangeSet } from "../ipam/range.ts";
import { type LeaseStore, openStore } from "../ipam/store.ts";
import type { Kernel } from "../kernel/kernel.ts";
import {
  contains,
  firstAddress,
  formatIp,
  formatPrefix,
  lastAddress,
  type Prefix,
  parsePrefix,
} from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { hasPair } from "./endpoint-link.ts";
import type { DockerPool } from "./overlay.ts";
import type { DockerStore } from "./store.ts";

/** The address space by which the network driver recognizes pools from the dcos IPAM driver. */
export const ADDRESS_SPACE = "dcos-local";
/** The lease lock is normally held for less than a millisecond. */
const LOCK_WAIT_MS = 5000;

export interface LeaseLocation {
  readonly files: Files;
  /** Lease directory, shared with CNI. */
  readonly dataDir: string;
  readonly bootId: string;
  readonly findLost?: (overlay: string, family: 4 | 6, held: readonly HeldLease[]) => readonly LostLease[];
}

/** Returns the lease owner ID for an endpoint. */
export function endpointOwnerId(endpoint: string): string {
  return `docker-${endpoint}`;
}

/** Opens an overlay's Docker lease store for one address family. */
export function openLeaseStore(location: LeaseLocation, overlay: string, family: 4 | 6): LeaseStore {
  const { dataDir, bootId } = location;
  return openStore(location.files, {
    dataDir,
    network: leaseNetwork(overlay, family),
    bootId,
    lockWaitMs: LOCK_WAIT_MS,
    findLost: (held) => location.findLost?.(overlay, family, held) ?? [],
  });
}

/**
 * Returns the leases that an overlay's running containers need and `held` lacks. Any holder counts, because the IPAM
 * driver does not learn the endpoint's ID.
 */
export function findLostLeases(
  kernel: Kernel,
  store: DockerStore,
  overlay: string,
  family: 4 | 6,
  held: readonly HeldLease[],
): LostLease[] {
  const leased = new Set(held.map(({ ip }) => formatIp(ip)));
  return store.overlayEndpoints(overlay).flatMap(({ id, network, addresses }) => {
    const ip = addresses.map((address) => parsePrefix(address).ip).find((each) => each.family === family);
    if (ip === undefined || leased.has(formatIp(ip)) || store.network(network)?.isLocal === true) return [];
    return hasPair(kernel, id) ? { ip, holder: { id: endpointOwnerId(id), ifname: "docker" } } : [];
  });
}

/**
 * Returns a pool's allocatable range, limited to `sub` (`--ip-range`). Throws `invalid` if `sub` is outside the pool.
 */
export function buildRangeSets({ pool, gateway }: DockerPool, sub: Prefix | undefined): readonly RangeSet[] {
  const poolRanges = completeRangeSets([[{ subnet: pool, gateway }]]);
  if (sub === undefined) return poolRanges;
  if (sub.length < pool.length || !contains(pool, sub.ip)) {
    throw new NetError("invalid", {
      tried: `allocate addresses from ${formatPrefix(sub)}`,
      reason: `the range is not inside ${formatPrefix(pool)}`,
    });
  }
  const first = firstAddress(sub);
  const last = lastAddress(sub);
  const clipped = poolRanges.map(([{ start, end }]) => ({
    subnet: pool,
    gateway,
    rangeStart: first.value > start.value ? first : start,
    rangeEnd: last.value < end.value ? last : end,
  }));
  return completeRangeSets([clipped]);
}
