import { allocate } from "../ipam/allocate.ts";
import type { HeldLease } from "../ipam/directory.ts";
import type { Owner } from "../ipam/lease.ts";
import { isGateway, rangeFor } from "../ipam/range.ts";
import { equalIp, equalPrefix, type Family, formatIp, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import type { ConfigObject } from "../lib/formats/go-json.ts";
import { type AddressHistory, buildHistoryKey } from "./address-history.ts";
import { BINDING_OPTIONS } from "./binding.ts";
import { buildDynamicRangeSets, flatPoolExhaustedError, requireStaticAddress } from "./flat-pool.ts";
import { buildRangeSets, endpointOwnerId, type LeaseLocation, openLeaseStore } from "./lease.ts";
import { type DockerOverlay, type DockerPool, describePools, requireOverlay } from "./overlay.ts";
import { formatPoolId, type PoolName, parsePoolId } from "./pool-id.ts";
import {
  type RequestAddressRequest,
  type RequestPoolRequest,
  readPoolId,
  readReleaseAddress,
  readRequestAddress,
  readRequestPool,
} from "./request.ts";

/**
 * Placeholder pools, which the driver returns to bypass Docker's check for pools that overlap a host route. The network
 * driver recovers the real pool from the gateway address.
 */
const PLACEHOLDER_POOL = { 4: "0.0.0.0/0", 6: "::/0" } as const;
/** A repeated request within this window means that Docker rejected the pool and would retry forever. */
const RETRY_WINDOW_MS = 5000;
/**
 * A lease that still has no endpoint at this age counts as abandoned. Docker normally creates the endpoint within a
 * second.
 */
const ABANDONED_MS = 15_000;

export interface IpamDependencies {
  readonly leaseLocation: LeaseLocation;
  readonly clock: Clock;
  readonly history: AddressHistory;
  /** Removes the overlay's endpoints that no longer have a link. `addresses` limits the check to their holders. */
  readonly removeDeadEndpoints: (overlay: string, addresses?: readonly string[]) => void;
  /** Returns true if a running container uses the address or a network reserves it. */
  readonly isInUse: (overlay: string, ip: Ip) => boolean;
  /** Resolves once the addresses of the overlay's running containers are known. */
  readonly awaitRecovery: (overlay: string) => Promise<void>;
  /** Called for each address that Docker releases. */
  readonly onRelease: (overlay: string, ip: Ip) => void;
}

/**
 * Implements Docker's IPAM driver protocol on the lease store. Each pool is the upper half of this node's overlay
 * subnet, or the range of a flat network. No other pool is allowed, because other nodes would not route it here.
 */
export class IpamDriver {
  readonly #dependencies: IpamDependencies;
  /** When each pool ID was last selected automatically, in monotonic milliseconds. */
  readonly #offeredAt = new Map<string, number>();

  constructor(dependencies: IpamDependencies) {
    this.#dependencies = dependencies;
  }

  requestPool(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const parsed = readRequestPool(body);
    // After a restart, Docker requests the placeholder pool that it received earlier.
    const requestsPlaceholder = parsed.pool?.length === 0;
    const request = requestsPlaceholder ? { ...parsed, pool: undefined } : parsed;
    const overlay = selectOverlay(overlays, request);
    const found = selectPool(overlay, request);
    buildRangeSets(found, request.subPool);
    const name = { overlay: overlay.name, pool: found.pool, sub: request.subPool };
    const usesPlaceholder = requestsPlaceholder || (request.pool === undefined && this.#detectPoolRejection(name));
    const pool = usesPlaceholder ? PLACEHOLDER_POOL[found.pool.ip.family] : formatPrefix(found.pool);
    return { PoolID: formatPoolId(name), Pool: pool, Data: {} };
  }

  /**
   * Deletes the only state that the driver keeps for a pool: the timestamp that detects Docker's rejection of the pool.
   */
  releasePool(body: ConfigObject): object {
    this.#offeredAt.delete(formatPoolId(parsePoolId(readPoolId(body))));
    return {};
  }

  async requestAddress(body: ConfigObject, overlays: readonly DockerOverlay[]): Promise<object> {
    const request = readRequestAddress(body);
    const name = parsePoolId(request.poolId);
    const pool = resolvePool(overlays, name);
    if (request.forGateway) return buildAddressResponse(resolveGateway(pool, request.address), pool.pool);
    await this.#dependencies.awaitRecovery(name.overlay);
    return buildAddressResponse(
      this.#allocateLease(requireOverlay(overlays, name.overlay), name, pool, request),
      pool.pool,
    );
  }

  releaseAddress(body: ConfigObject): object {
    const { poolId, address } = readReleaseAddress(body);
    const { overlay } = parsePoolId(poolId);
    this.release(overlay, address);
    this.#dependencies.history.recordRelease(overlay, address);
    this.#dependencies.onRelease(overlay, address);
    return {};
  }

  /** Allocates an address in each of the overlay's pools to an endpoint of a bound network, or none on failure. */
  assign(overlay: DockerOverlay, endpoint: string, key: string): Prefix[] {
    const owner = { id: endpointOwnerId(endpoint), ifname: "docker" };
    const assigned: Prefix[] = [];
    try {
      for (const pool of overlay.pools) {
        const ip = this.#selectAddress(overlay, pool, undefined, owner, key);
        assigned.push({ ip, length: pool.pool.length });
      }
    } catch (error) {
      for (const { ip } of assigned) this.drop(overlay.name, ip, endpoint);
      throw error;
    }
    return assigned;
  }

  /** Restores the lease of a reserved address if it was lost, for example in a reboot. */
  keep(overlay: string, pool: DockerPool, address: Ip): void {
    const store = openLeaseStore(this.#dependencies.leaseLocation, overlay, address.family);
    if (store.writtenAt(address) !== undefined) return;
    allocate(store, buildRangeSets(pool, undefined), { id: `docker-reserved-${formatIp(address)}`, ifname: "docker" }, [
      address,
    ]);
  }

  /** Records a lease for an address allocated by another IPAM driver. Throws `conflict` if the address is in use. */
  hold(overlay: string, address: Ip, holder: string): void {
    const { leaseLocation: location, isInUse } = this.#dependencies;
    const taken = openLeaseStore(location, overlay, address.family).locked((leases) => {
      const owner = { id: endpointOwnerId(holder), ifname: "docker" };
      if (leases.of(owner.id).some(({ ip }) => equalIp(ip, address)) || leases.reserve(address, owner)) return false;
      if (isInUse(overlay, address)) return true;
      // No container uses the address, so the lease is left over from a Docker or host crash.
      for (const lease of leases.all()) if (equalIp(lease.ip, address)) leases.release(lease);
      return !leases.reserve(address, owner);
    });
    if (!taken) return;
    throw new NetError("conflict", {
      tried: `assign ${formatIp(address)} of overlay ${overlay} to endpoint ${holder.slice(0, 12)}`,
      reason: "another container has the address",
      remedy: `restart the container that has the address, or move it to a network created with ${BINDING_OPTIONS}`,
    });
  }

  /** Releases the lease recorded by {@link hold} or {@link assign}, if any. */
  drop(overlay: string, address: Ip, holder: string): void {
    openLeaseStore(this.#dependencies.leaseLocation, overlay, address.family).lockedIfPresent((leases) => {
      const own = leases.of(endpointOwnerId(holder)).filter(({ ip }) => equalIp(ip, address));
      for (const lease of own) leases.release(lease);
    });
    this.#dependencies.history.recordRelease(overlay, address);
  }

  /** Removes the overlay's lease directories if they are empty, so that deleted networks do not accumulate on disk. */
  removeEmptyStores(overlay: string): void {
    for (const family of [4, 6] as const) {
      openLeaseStore(this.#dependencies.leaseLocation, overlay, family).removeIfUnused();
    }
  }

  /** Writes the missing leases of the overlay's running containers. */
  restoreLeases(overlay: string): void {
    for (const family of [4, 6] as const) this.#listRestored(overlay, family);
  }

  /** Lists the leases, and takes the lock only if one must be restored. */
  #listRestored(overlay: string, family: Family): readonly HeldLease[] {
    const { leaseLocation } = this.#dependencies;
    const store = openLeaseStore(leaseLocation, overlay, family);
    const listed = store.listed();
    return leaseLocation.findLost?.(overlay, family, listed).length ? store.locked((leases) => leases.all()) : listed;
  }

  /** Releases and returns unused leases that are too old to belong to a starting container. */
  collect(overlay: string): Ip[] {
    const { leaseLocation: location, clock, isInUse } = this.#dependencies;
    return ([4, 6] as const).flatMap((family) => {
      const store = openLeaseStore(location, overlay, family);
      // A scan under the lock rewrites the index, which an idle agent must not do every few seconds.
      if (this.#listRestored(overlay, family).every(({ ip }) => isInUse(overlay, ip))) return [];
      const freed = store.lockedIfPresent((leases) => {
        const stale = leases
          .all()
          .filter(({ ip }) => !isInUse(overlay, ip) && isOld(store.writtenAt(ip), clock.now(), ABANDONED_MS * 4));
        for (const lease of stale) leases.release(lease);
        return stale.map(({ ip }) => ip);
      });
      return freed ?? [];
    });
  }

  #allocateLease(overlay: DockerOverlay, { sub }: PoolName, pool: DockerPool, request: RequestAddressRequest): Ip {
    const { address, name: container } = request;
    const owner = { id: generateOwnerId(container), ifname: "docker" };
    if (address === undefined) {
      return this.#selectAddress(overlay, pool, sub, owner, buildHistoryKey(`name ${container ?? ""}`));
    }
    if (pool.flat !== undefined) {
      requireStaticAddress(overlay, pool.flat, address);
      this.#dependencies.removeDeadEndpoints(overlay.name, [formatIp(address)]);
      if (this.#dependencies.isInUse(overlay.name, address)) {
        const reason = "another container on this node has the address, or it is an auxiliary address";
        throw new NetError("conflict", { tried: `assign ${formatIp(address)} in network ${overlay.name}`, reason });
      }
    }
    if (this.#dependencies.isInUse(overlay.name, address)) this.restoreLeases(overlay.name);
    this.#reclaimAbandoned(overlay.name, address);
    const store = openLeaseStore(this.#dependencies.leaseLocation, overlay.name, pool.pool.ip.family);
    allocate(store, buildRangeSets(pool, undefined), owner, [address]);
    return address;
  }

  /** Leases the first free address in the order of {@link AddressHistory.candidates}. */
  #selectAddress(
    { name, closed }: DockerOverlay,
    pool: DockerPool,
    sub: Prefix | undefined,
    owner: Owner,
    key: string,
  ): Ip {
    const { leaseLocation, history, isInUse, removeDeadEndpoints } = this.#dependencies;
    const { flat } = pool;
    const sets = flat === undefined ? buildRangeSets(pool, sub) : buildDynamicRangeSets(name, pool, flat, sub);
    const [set] = sets;
    if (set === undefined) throw new Error("expected one range set");
    const span = { ...set[0], end: (set.at(-1) ?? set[0]).end };
    const store = openLeaseStore(leaseLocation, name, set[0].start.family);
    // After a crash of the host or the engine, the container's previous endpoint may still be recorded.
    removeDeadEndpoints(name, history.addressesOf(name, key));
    let ip = store.locked((leases) => {
      // A lease of this owner is left over from an interrupted call.
      for (const lease of leases.of(owner.id)) leases.release(lease);
      for (const candidate of history.candidates(name, key, span, closed !== true)) {
        if (rangeFor(set, candidate) === undefined) continue;
        if (isGateway(set, candidate) || leases.firstFree(candidate, candidate) === undefined) continue;
        if (!isInUse(name, candidate) && leases.reserve(candidate, owner)) return candidate;
      }
      return undefined;
    });
    if (ip === undefined) {
      removeDeadEndpoints(name);
      this.restoreLeases(name);
      // This call rebuilds a stale lease index, and otherwise reports the exhausted pool with its holders.
      try {
        ip = allocate(store, sets, owner)[0]?.address.ip;
      } catch (error) {
        const isExhausted = error instanceof NetError && error.code === "exhausted";
        throw isExhausted && flat !== undefined ? flatPoolExhaustedError(name, flat) : error;
      }
    }
    if (ip === undefined) throw new Error("expected one lease per range set");
    history.recordAllocation(name, ip, key);
    return ip;
  }

  /** Frees a requested address if an interrupted call left it leased. */
  #reclaimAbandoned(overlay: string, address: Ip): void {
    const { leaseLocation: location, clock, isInUse } = this.#dependencies;
    const written = openLeaseStore(location, overlay, address.family).writtenAt(address);
    if (written === undefined || isInUse(overlay, address) || !isOld(written, clock.now(), ABANDONED_MS)) return;
    this.release(overlay, address);
  }

  /** Releases the lease of an address, regardless of its owner. */
  release(overlay: string, address: Ip): void {
    openLeaseStore(this.#dependencies.leaseLocation, overlay, address.family).lockedIfPresent((leases) => {
      for (const lease of leases.all()) if (equalIp(lease.ip, address)) leases.release(lease);
    });
  }

  /**
   * Detects Docker's retry loop. If an automatically selected pool overlaps a host route, Docker keeps requesting
   * another pool. This happens for the second network on an overlay, and the driver has no other pool to offer.
   */
  #detectPoolRejection(name: PoolName): boolean {
    const id = formatPoolId(name);
    const now = this.#dependencies.clock.monotonic();
    const lastOfferedAt = this.#offeredAt.get(id);
    this.#offeredAt.set(id, now);
    return lastOfferedAt !== undefined && now - lastOfferedAt <= RETRY_WINDOW_MS;
  }
}

function selectOverlay(overlays: readonly DockerOverlay[], request: RequestPoolRequest): DockerOverlay {
  const { overlay, pool, v6 } = request;
  if (overlay !== undefined) return requireOverlay(overlays, overlay);
  const family = v6 ? 6 : 4;
  // A closed network is never the default, so that creating one does not change the meaning of other requests.
  const matching = overlays.filter(({ pools, closed }) =>
    pools.some((own) =>
      pool === undefined ? closed !== true && own.pool.ip.family === family : equalPrefix(own.pool, pool),
    ),
  );
  const [only, ...others] = matching;
  if (only !== undefined && others.length === 0) return only;
  const description = pool === undefined ? `IPv${family} addresses` : formatPrefix(pool);
  const cause = only === undefined ? "no overlay matches the request" : "several overlays match the request";
  const known = overlays.map((each) => `${each.name} (${describePools(each)})`).join(", ");
  throw new NetError("invalid", {
    tried: `allocate ${description} to a network`,
    reason: known === "" ? "this node has no overlay" : `${cause}: this node has ${known}`,
    remedy:
      "specify the overlay with --ipam-opt overlay=NAME or one of these subnets with --subnet, " +
      `or create a separate cluster network with ${BINDING_OPTIONS}`,
  });
}

function selectPool(overlay: DockerOverlay, { pool, v6 }: RequestPoolRequest): DockerPool {
  const family: Family = v6 ? 6 : 4;
  const own = overlay.pools.find((candidate) => candidate.pool.ip.family === family);
  if (own !== undefined && (pool === undefined || equalPrefix(own.pool, pool))) return own;
  throw new NetError("invalid", {
    tried: `allocate ${pool === undefined ? `IPv${family} addresses` : formatPrefix(pool)} from overlay ${overlay.name}`,
    reason: `this node's Docker containers must use ${describePools(overlay)}`,
    remedy:
      own === undefined
        ? "create the network without this address family"
        : `specify --subnet ${formatPrefix(own.pool)}, or omit the subnet and use ${BINDING_OPTIONS}`,
  });
}

/** Resolves a pool ID. Throws if the pool is no longer assigned to this node. */
function resolvePool(overlays: readonly DockerOverlay[], { overlay, pool }: PoolName): DockerPool {
  return selectPool(requireOverlay(overlays, overlay), {
    overlay,
    pool,
    subPool: undefined,
    v6: pool.ip.family === 6,
  });
}

function resolveGateway({ pool, gateway }: DockerPool, requested: Ip | undefined): Ip {
  if (requested === undefined || equalIp(requested, gateway)) return gateway;
  throw new NetError("invalid", {
    tried: `make ${formatIp(requested)} the gateway of ${formatPrefix(pool)}`,
    reason: `all networks in this pool share the gateway ${formatIp(gateway)}`,
    remedy: "omit --gateway",
  });
}

function buildAddressResponse(ip: Ip, pool: Prefix): object {
  return { Address: formatPrefix({ ip, length: pool.length }), Data: {} };
}

/** Builds a unique lease owner ID that includes the container name if Docker provides it. */
function generateOwnerId(container: string | undefined): string {
  const name = (container ?? "").replaceAll(/[^\w.-]/g, "_").slice(0, 64);
  const unique = crypto.randomUUID().slice(0, 13);
  return name === "" ? `docker-${unique}` : `docker-${name}-${unique}`;
}

function isOld(writtenNs: bigint | undefined, nowMs: number, minAgeMs: number): boolean {
  return writtenNs !== undefined && nowMs - Number(writtenNs / 1_000_000n) > minAgeMs;
}
