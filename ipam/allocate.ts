import { equalIp, formatIp, type Ip, offsetIp, type Prefix } from "../lib/address.ts";
import { type ErrorCode, NetError } from "../lib/error.ts";
import type { HeldLease } from "./directory.ts";
import { findLargestHolders, formatHolders, type HolderCount } from "./holders.ts";
import { leasesForInterface, type Owner } from "./lease.ts";
import { formatSet, isGateway, type RangeSet, rangeFor, type Span, sizeOfSet, spansAfter } from "./range.ts";
import type { LeaseStore, Leases } from "./store.ts";

const EXHAUSTED_REMEDY =
  "remove containers, widen the range, or release the addresses of deleted containers (see `dcos-net ipam show`)";

/** An address allocated to an attachment. */
export interface Lease {
  /** The address with its subnet's prefix length. */
  readonly address: Prefix;
  readonly gateway: Ip | undefined;
  /** Index of the range set in the configuration. */
  readonly set: number;
}

/** A request for one address from a range set. */
interface SetRequest {
  readonly set: RangeSet;
  /** Index of the range set in the configuration. */
  readonly index: number;
  /** The requested address, if any. */
  readonly requestedIp: Ip | undefined;
  /** An address to use if it is free and none is requested. */
  readonly preferredIp?: Ip | undefined;
}

/** Creates an allocation error. `reason` uses the wording of the reference host-local plugin. */
type ErrorFactory = (code: ErrorCode, reason: string, remedy?: string) => NetError;

/**
 * Allocates one address from each range set to `owner`, or no address at all if any set fails. Each set uses the first
 * `requested` address within its ranges, or else a free `preferred` address, or else the next free address in
 * round-robin order. Unlike the reference plugin, this function limits an attachment to one address per set, even if
 * the attachment requests specific addresses. Throws a NetError with the reference plugin's wording in `reason`:
 * - `conflict` if the owner already has an address in a set, or a requested address is in use.
 * - `invalid` if a requested address is a gateway or outside all sets.
 * - `exhausted` if a set has no free address.
 */
export function allocate(
  store: LeaseStore,
  sets: readonly RangeSet[],
  owner: Owner,
  requested: readonly Ip[] = [],
  preferred: readonly Ip[] = [],
): readonly Lease[] {
  const tried = `allocate an address in network ${store.network} for container ${owner.id} interface ${owner.ifname}`;
  const toError: ErrorFactory = (code, reason, remedy) =>
    new NetError(code, { tried, reason, ...(remedy === undefined ? {} : { remedy }) });
  const requests = planRequests(sets, requested, toError).map((request) => ({
    ...request,
    preferredIp: preferred.find((ip) => rangeFor(request.set, ip) !== undefined && !isGateway(request.set, ip)),
  }));
  const reserveUnderLock = (prepare?: (leases: Leases) => unknown) =>
    store.locked((leases) => {
      prepare?.(leases);
      rejectDuplicate(leases, requests, owner, toError);
      return reserveAll(leases, requests, owner, toError);
    });
  try {
    return reserveUnderLock();
  } catch (error) {
    if (!(error instanceof ExhaustedError)) throw error;
    // Confirm exhaustion without the lock, because listing a large pool is slow and would block releases. If another
    // program has removed a lease file, the index is stale: rebuild it and retry.
    if (store.isFull(error.setRequest.set)) throw exhaustedError(store, error.setRequest, toError);
  }
  try {
    return reserveUnderLock((leases) => leases.all());
  } catch (error) {
    throw error instanceof ExhaustedError ? exhaustedError(store, error.setRequest, toError) : error;
  }
}

/** A range set has no free address. */
class ExhaustedError extends Error {
  readonly setRequest: SetRequest;

  constructor(setRequest: SetRequest) {
    super("no free address");
    this.setRequest = setRequest;
  }
}

/**
 * Releases the owner's addresses and returns them, if any. If `ifname` is undefined, releases the addresses of all of
 * the container's interfaces.
 */
export function release(
  store: LeaseStore,
  owner: { readonly id: string; readonly ifname: string | undefined },
): readonly Ip[] {
  const freed = store.lockedIfPresent((leases) => {
    const matching = leasesForInterface(leases.of(owner.id), owner.ifname);
    for (const lease of matching) leases.release(lease);
    return matching.map(({ ip }) => ip);
  });
  return freed ?? [];
}

/**
 * Returns the owner's addresses, for CNI CHECK. A legacy lease has no interface name and applies to each of the
 * container's interfaces that has no lease under its own name.
 */
export function heldAddresses(store: LeaseStore, owner: Owner): readonly Ip[] {
  const leases = store.lockedIfPresent((all) => leasesForInterface(all.of(owner.id), owner.ifname));
  return leases?.map(({ ip }) => ip) ?? [];
}

/** Validates the requested addresses and assigns them to range sets, before anything is written. */
function planRequests(
  sets: readonly RangeSet[],
  requested: readonly Ip[],
  toError: ErrorFactory,
): readonly SetRequest[] {
  const unassigned = requested.filter((ip, at) => requested.findIndex((other) => equalIp(other, ip)) === at);
  const requests = sets.map((set, index) => {
    const at = unassigned.findIndex((ip) => rangeFor(set, ip) !== undefined);
    const [requestedIp] = at < 0 ? [] : unassigned.splice(at, 1);
    if (requestedIp === undefined || !isGateway(set, requestedIp)) return { set, index, requestedIp };
    throw toError("invalid", formatRangeError(index, `requested ip ${formatIp(requestedIp)} is subnet's gateway`));
  });
  if (unassigned.length === 0) return requests;
  const reason = `failed to allocate all requested IPs: ${unassigned.map(formatIp).join(" ")}`;
  throw toError("invalid", reason, "request addresses within the configured ranges, at most one per range set");
}

function rejectDuplicate(leases: Leases, requests: readonly SetRequest[], owner: Owner, toError: ErrorFactory): void {
  const ownLeases = leases
    .of(owner.id)
    .filter(({ holder }) => holder.ifname === undefined || holder.ifname === owner.ifname);
  for (const setRequest of requests) {
    const present = ownLeases.map(({ ip }) => ip).filter((ip) => rangeFor(setRequest.set, ip) !== undefined);
    const [first] = present;
    if (first === undefined) continue;
    const { requestedIp } = setRequest;
    if (requestedIp !== undefined && present.some((ip) => equalIp(ip, requestedIp)))
      throw toError("conflict", formatAddressInUse(setRequest, requestedIp));
    const reason = `${formatIp(first)} has been allocated to ${owner.id}, duplicate allocation is not allowed`;
    throw toError("conflict", formatRangeError(setRequest.index, reason));
  }
}

/** Advances the round-robin markers only after all sets succeed, so that a failed allocation has no effect. */
function reserveAll(
  leases: Leases,
  requests: readonly SetRequest[],
  owner: Owner,
  toError: ErrorFactory,
): readonly Lease[] {
  const reserved: HeldLease[] = [];
  try {
    const granted = requests.map((setRequest) => {
      const ip =
        setRequest.requestedIp === undefined
          ? reserveNext(leases, setRequest, owner)
          : reserveRequested(leases, setRequest.requestedIp, owner);
      if (ip === undefined) {
        throw setRequest.requestedIp === undefined
          ? new ExhaustedError(setRequest)
          : toError("conflict", formatAddressInUse(setRequest, setRequest.requestedIp));
      }
      reserved.push({ ip, holder: owner });
      return toLease(setRequest, ip);
    });
    // Moving a marker back to a preferred address would reallocate recently released addresses sooner.
    for (const { set, address } of granted)
      if (address.ip !== requests[set]?.preferredIp) leases.setLastReserved(set, address.ip);
    return granted;
  } catch (error) {
    undo(leases, reserved);
    throw error;
  }
}

/**
 * Releases the reserved leases. Ignores failures in order to preserve the original error. The runtime's DEL releases
 * any remaining leases.
 */
function undo(leases: Leases, reserved: readonly HeldLease[]): void {
  for (const lease of reserved) {
    try {
      leases.release(lease);
    } catch {}
  }
}

function reserveRequested(leases: Leases, requestedIp: Ip, owner: Owner): Ip | undefined {
  return leases.reserve(requestedIp, owner) ? requestedIp : undefined;
}

/** Reserves the next free address. Returns undefined if the set is exhausted. */
function reserveNext(leases: Leases, { set, index, preferredIp }: SetRequest, owner: Owner): Ip | undefined {
  if (preferredIp !== undefined && leases.reserve(preferredIp, owner)) return preferredIp;
  const spans = spansAfter(set, leases.lastReserved(index));
  for (;;) {
    const ip = findFreeAddress(leases, set, spans);
    if (ip === undefined || leases.reserve(ip, owner)) return ip;
  }
}

function findFreeAddress(leases: Leases, set: RangeSet, spans: readonly Span[]): Ip | undefined {
  for (const { from, to } of spans) {
    let ip = leases.firstFree(from, to);
    while (ip !== undefined && isGateway(set, ip)) {
      const next = offsetIp(ip, 1);
      ip = next && leases.firstFree(next, to);
    }
    if (ip !== undefined) return ip;
  }
  return undefined;
}

function toLease({ set, index }: SetRequest, ip: Ip): Lease {
  const range = rangeFor(set, ip) ?? set[0];
  return { address: { ip, length: range.subnet.length }, gateway: range.gateway, set: index };
}

function exhaustedError(store: LeaseStore, { set, index }: SetRequest, toError: ErrorFactory): NetError {
  const inSet = store.listed().filter(({ ip }) => rangeFor(set, ip) !== undefined);
  const holders = findLargestHolders(inSet, (ip) => store.writtenAt(ip));
  return toError("exhausted", describeExhaustion(store.network, index, set, holders), EXHAUSTED_REMEDY);
}

function formatAddressInUse({ set, index }: SetRequest, ip: Ip): string {
  return formatRangeError(
    index,
    `requested IP address ${formatIp(ip)} is not available in range set ${formatSet(set)}`,
  );
}

function formatRangeError(index: number, reason: string): string {
  return `failed to allocate for range ${index}: ${reason}`;
}

/**
 * Describes an exhausted range set for ADD and STATUS: the reference plugin's message, followed by the network, pool
 * size and largest holders. `index` is the set's position in the configuration.
 */
function describeExhaustion(network: string, index: number, set: RangeSet, holders: readonly HolderCount[]): string {
  const pool = `failed to allocate for range ${index}: no IP addresses available in range set: ${formatSet(set)}`;
  const size = sizeOfSet(set);
  return `${pool} (network ${network}, ${size} ${size === 1n ? "address" : "addresses"}; ${formatHolders(holders)})`;
}
