import type { ConfigObject } from "../cni/config.ts";
import { allocate } from "../ipam/allocate.ts";
import { equalIp, equalPrefix, type Family, formatIp, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { type LeaseLocation, openLeaseStore, rangeSetOf } from "./lease.ts";
import { type DockerOverlay, type DockerPool, describePools, overlayNamed } from "./overlay.ts";
import { formatPoolId, type PoolName, parsePoolId } from "./pool-id.ts";
import {
  type RequestAddressRequest,
  type RequestPoolRequest,
  readPoolId,
  readReleaseAddress,
  readRequestAddress,
  readRequestPool,
} from "./request.ts";

/** Placeholder pools that bypass Docker's route overlap check. The gateway address identifies the real pool. */
const PLACEHOLDER_POOL = { 4: "0.0.0.0/0", 6: "::/0" } as const;
/** A repeated request within this window means that Docker rejected the pool and would retry forever. */
const RETRY_WINDOW_MS = 5000;
/** Age at which a lease without an endpoint is abandoned. Docker normally creates the endpoint within a second. */
const ABANDONED_MS = 15_000;

export interface IpamDependencies {
  readonly place: LeaseLocation;
  readonly clock: Clock;
  /** Returns true if a running container uses the address or a network reserves it. */
  readonly isKept: (overlay: string, ip: Ip) => boolean;
  /** Called for each address that Docker releases. */
  readonly onRelease: (overlay: string, ip: Ip) => void;
}

/**
 * Implements Docker's IPAM driver protocol on the lease store. Each pool is the upper half of this node's overlay
 * subnet. No other pool is allowed, because other nodes would not route it here.
 */
export class IpamDriver {
  readonly #parts: IpamDependencies;
  /** When each pool ID was last selected automatically, in monotonic milliseconds. */
  readonly #given = new Map<string, number>();

  constructor(parts: IpamDependencies) {
    this.#parts = parts;
  }

  requestPool(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const asked = readRequestPool(body);
    // After a restart, Docker requests the placeholder pool that it received earlier.
    const isEverything = asked.pool?.length === 0;
    const request = isEverything ? { ...asked, pool: undefined } : asked;
    const overlay = overlayFor(overlays, request);
    const found = poolFor(overlay, request);
    rangeSetOf(found, request.subPool);
    const name = { overlay: overlay.name, pool: found.pool, sub: request.subPool };
    const isHidden = isEverything || (request.pool === undefined && this.#isRefused(name));
    const pool = isHidden ? PLACEHOLDER_POOL[found.pool.ip.family] : formatPrefix(found.pool);
    return { PoolID: formatPoolId(name), Pool: pool, Data: {} };
  }

  /** The only per-pool state is the timestamp that detects rejection by Docker. */
  releasePool(body: ConfigObject): object {
    this.#given.delete(formatPoolId(parsePoolId(readPoolId(body))));
    return {};
  }

  requestAddress(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const request = readRequestAddress(body);
    const name = parsePoolId(request.poolId);
    const pool = presentPool(overlays, name);
    if (request.forGateway) return addressResponse(gatewayOf(pool, request.address), pool.pool);
    return addressResponse(this.#lease(name, pool, request), pool.pool);
  }

  releaseAddress(body: ConfigObject): object {
    const { poolId, address } = readReleaseAddress(body);
    const { overlay } = parsePoolId(poolId);
    this.#release(overlay, address);
    this.#parts.onRelease(overlay, address);
    return {};
  }

  /** Restores the lease of a reserved address if it was lost, for example in a reboot. */
  keep(overlay: string, pool: DockerPool, address: Ip): void {
    const store = openLeaseStore(this.#parts.place, overlay, address.family);
    if (store.writtenAt(address) !== undefined) return;
    allocate(store, rangeSetOf(pool, undefined), { id: `docker-reserved-${formatIp(address)}`, ifname: "docker" }, [
      address,
    ]);
  }

  /** Records a lease for an address allocated by another IPAM driver. Throws `conflict` if the address is in use. */
  hold(overlay: string, address: Ip, holder: string): void {
    const { place, isKept } = this.#parts;
    const taken = openLeaseStore(place, overlay, address.family).locked((leases) => {
      const owner = { id: heldBy(holder), ifname: "docker" };
      if (leases.of(owner.id).some(({ ip }) => equalIp(ip, address)) || leases.reserve(address, owner)) return false;
      if (isKept(overlay, address)) return true;
      // No container uses the address, so the lease is left over from a Docker or host crash.
      for (const lease of leases.all()) if (equalIp(lease.ip, address)) leases.release(lease);
      return !leases.reserve(address, owner);
    });
    if (!taken) return;
    throw new NetError("conflict", {
      tried: `assign ${formatIp(address)} of overlay ${overlay} to endpoint ${holder.slice(0, 12)}`,
      said: "another container has the address",
      remedy: "start the container again, or remove the conflicting container",
    });
  }

  /** Releases the lease recorded by {@link hold}, if any. */
  drop(overlay: string, address: Ip, holder: string): void {
    openLeaseStore(this.#parts.place, overlay, address.family).lockedIfPresent((leases) => {
      const own = leases.of(heldBy(holder)).filter(({ ip }) => equalIp(ip, address));
      for (const lease of own) leases.release(lease);
    });
  }

  /** Releases and returns unused leases that are too old to belong to a starting container. */
  collect(overlay: string): Ip[] {
    const { place, clock, isKept } = this.#parts;
    return ([4, 6] as const).flatMap((family) => {
      const store = openLeaseStore(place, overlay, family);
      const freed = store.lockedIfPresent((leases) => {
        const stale = leases
          .all()
          .filter(({ ip }) => !isKept(overlay, ip) && isOld(store.writtenAt(ip), clock.now(), ABANDONED_MS * 4));
        for (const lease of stale) leases.release(lease);
        return stale.map(({ ip }) => ip);
      });
      return freed ?? [];
    });
  }

  #lease(name: PoolName, pool: DockerPool, { address, name: container }: RequestAddressRequest): Ip {
    const family = pool.pool.ip.family;
    const store = openLeaseStore(this.#parts.place, name.overlay, family);
    if (address !== undefined) this.#reclaimAbandoned(name.overlay, address);
    const owner = { id: ownerId(container), ifname: "docker" };
    const sets = rangeSetOf(pool, address === undefined ? name.sub : undefined);
    const [lease] = allocate(store, sets, owner, address === undefined ? [] : [address]);
    if (lease === undefined) throw new Error("expected one lease per range set");
    return lease.address.ip;
  }

  /** Frees a requested address if an interrupted call left it leased. */
  #reclaimAbandoned(overlay: string, address: Ip): void {
    const { place, clock, isKept } = this.#parts;
    const written = openLeaseStore(place, overlay, address.family).writtenAt(address);
    if (written === undefined || isKept(overlay, address) || !isOld(written, clock.now(), ABANDONED_MS)) return;
    this.#release(overlay, address);
  }

  #release(overlay: string, address: Ip): void {
    openLeaseStore(this.#parts.place, overlay, address.family).lockedIfPresent((leases) => {
      for (const lease of leases.all()) if (equalIp(lease.ip, address)) leases.release(lease);
    });
  }

  /**
   * Detects Docker's retry loop. If an automatically selected pool overlaps a host route, Docker keeps requesting
   * another pool. This happens for the second network on an overlay, and the driver has no other pool to offer.
   */
  #isRefused(name: PoolName): boolean {
    const id = formatPoolId(name);
    const now = this.#parts.clock.monotonic();
    const before = this.#given.get(id);
    this.#given.set(id, now);
    return before !== undefined && now - before <= RETRY_WINDOW_MS;
  }
}

function overlayFor(overlays: readonly DockerOverlay[], request: RequestPoolRequest): DockerOverlay {
  const { overlay, pool, v6 } = request;
  if (overlay !== undefined) return overlayNamed(overlays, overlay);
  const family = v6 ? 6 : 4;
  const fitting = overlays.filter(({ pools }) =>
    pools.some((own) => (pool === undefined ? own.pool.ip.family === family : equalPrefix(own.pool, pool))),
  );
  const [only, ...others] = fitting;
  if (only !== undefined && others.length === 0) return only;
  const named = pool === undefined ? `IPv${family} addresses` : formatPrefix(pool);
  throw new NetError("invalid", {
    tried: `allocate ${named} to a network`,
    said: `this node has ${overlays.map((each) => `${each.name} (${describePools(each)})`).join(", ") || "no overlay"}`,
    remedy: "specify the overlay with --ipam-opt overlay=NAME, or one of these subnets with --subnet",
  });
}

function poolFor(overlay: DockerOverlay, { pool, v6 }: RequestPoolRequest): DockerPool {
  const family: Family = v6 ? 6 : 4;
  const own = overlay.pools.find((candidate) => candidate.pool.ip.family === family);
  if (own !== undefined && (pool === undefined || equalPrefix(own.pool, pool))) return own;
  throw new NetError("invalid", {
    tried: `allocate ${pool === undefined ? `IPv${family} addresses` : formatPrefix(pool)} from overlay ${overlay.name}`,
    said: `this node's Docker containers must use ${describePools(overlay)}`,
    remedy: own === undefined ? "create the network without this family" : `specify --subnet ${formatPrefix(own.pool)}`,
  });
}

/** Resolves a pool ID. Throws if the pool is no longer assigned to this node. */
function presentPool(overlays: readonly DockerOverlay[], { overlay, pool }: PoolName): DockerPool {
  return poolFor(overlayNamed(overlays, overlay), {
    overlay,
    pool,
    subPool: undefined,
    v6: pool.ip.family === 6,
  });
}

function gatewayOf({ pool, gateway }: DockerPool, requested: Ip | undefined): Ip {
  if (requested === undefined || equalIp(requested, gateway)) return gateway;
  throw new NetError("invalid", {
    tried: `make ${formatIp(requested)} the gateway of ${formatPrefix(pool)}`,
    said: `all networks in this pool share the gateway ${formatIp(gateway)}`,
    remedy: "omit --gateway",
  });
}

function addressResponse(ip: Ip, pool: Prefix): object {
  return { Address: formatPrefix({ ip, length: pool.length }), Data: {} };
}

/** Returns the lease owner ID for an endpoint. */
function heldBy(endpoint: string): string {
  return `docker-${endpoint}`;
}

/** Builds a unique lease owner ID that includes the container name if Docker provides it. */
function ownerId(container: string | undefined): string {
  const name = (container ?? "").replaceAll(/[^\w.-]/g, "_").slice(0, 64);
  const unique = crypto.randomUUID().slice(0, 13);
  return name === "" ? `docker-${unique}` : `docker-${name}-${unique}`;
}

function isOld(writtenNs: bigint | undefined, nowMs: number, minAgeMs: number): boolean {
  return writtenNs !== undefined && nowMs - Number(writtenNs / 1_000_000n) > minAgeMs;
}
