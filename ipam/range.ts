import {
  addressBits,
  contains,
  equalIp,
  firstAddress,
  formatIp,
  formatPrefix,
  type Ip,
  isNetwork,
  lastAddress,
  offsetIp,
  type Prefix,
} from "../lib/address.ts";
import { NetError } from "../lib/error.ts";

/** An entry in the `ranges` setting of the host-local plugin. */
export interface RangeConfig {
  readonly subnet: Prefix;
  readonly rangeStart?: Ip;
  readonly rangeEnd?: Ip;
  readonly gateway?: Ip;
}

/** An inclusive address range with defaults applied. */
export interface Range {
  readonly subnet: Prefix;
  readonly start: Ip;
  readonly end: Ip;
  /**
   * The gateway address, which is never allocated to a container. Subnets of one or two addresses have no gateway by
   * default.
   */
  readonly gateway: Ip | undefined;
}

/** Ranges of one address family that form a single pool. An attachment gets one address from each set. */
export type RangeSet = readonly [Range, ...Range[]];

/** Consecutive addresses within a range, including both ends. */
export interface Span {
  readonly range: Range;
  readonly from: Ip;
  readonly to: Ip;
}

/**
 * Validates range sets and applies the reference plugin's defaults. `gateway` and `rangeStart` default to the first
 * host address. `rangeEnd` defaults to the last address, excluding the IPv4 broadcast address. Throws `invalid` with
 * the reference plugin's wording.
 * Differences from the reference plugin:
 * - Explicit IPv4 ranges also exclude the network and broadcast addresses.
 * - /31, /32, /127 and /128 are allowed, with all addresses usable (RFC 3021, RFC 6164) and no default gateway.
 */
export function completeRangeSets(configs: readonly (readonly RangeConfig[])[]): readonly RangeSet[] {
  if (configs.length === 0) throw configError("no IP ranges specified");
  const sets = configs.map(completeSet);
  for (const [index, set] of sets.entries()) {
    const other = sets.findIndex((candidate, at) => at > index && setsOverlap(set, candidate));
    if (other >= 0) throw configError(`range set ${index} overlaps with ${other}`);
  }
  return sets;
}

function completeSet(configs: readonly RangeConfig[], index: number): RangeSet {
  const [first, ...others] = configs.map((config) => completeRange(config, index));
  if (first === undefined) throw configError(`invalid range set ${index}: empty range set`);
  const set: RangeSet = [first, ...others];
  for (const [at, range] of set.entries()) {
    if (range.start.family !== first.start.family)
      throw configError(`invalid range set ${index}: mixed address families`);
    const other = set.slice(at + 1).find((candidate) => rangesOverlap(range, candidate));
    if (other !== undefined) {
      throw configError(`invalid range set ${index}: subnets ${formatRange(range)} and ${formatRange(other)} overlap`);
    }
  }
  return set;
}

function completeRange(config: RangeConfig, index: number): Range {
  const { subnet } = config;
  const rangeError = (reason: string) => configError(`invalid range set ${index}: ${reason}`);
  if (!isNetwork(subnet)) {
    const networkAddress = formatIp(firstAddress(subnet));
    throw rangeError(
      `Network has host bits set. For a subnet mask of length ${subnet.length} the network address is ${networkAddress}`,
    );
  }
  const defaults = defaultRange(subnet);
  const [start, end] = [config.rangeStart ?? defaults.start, config.rangeEnd ?? defaults.end];
  const gateway = config.gateway ?? defaults.gateway;
  if (gateway !== undefined && gateway.family !== subnet.ip.family) throw rangeError("mixed address families");
  if (!contains(subnet, start))
    throw rangeError(`RangeStart ${formatIp(start)} not in network ${formatPrefix(subnet)}`);
  if (!contains(subnet, end)) throw rangeError(`RangeEnd ${formatIp(end)} not in network ${formatPrefix(subnet)}`);
  if (end.value < start.value) throw rangeError(`RangeEnd ${formatIp(end)} is before RangeStart ${formatIp(start)}`);
  if (subnet.ip.family === 6) return { subnet, start, end, gateway };
  const usable = { subnet, start: maxIp(start, defaults.start), end: minIp(end, defaults.end), gateway };
  if (usable.end.value < usable.start.value) {
    throw rangeError(`${formatIp(start)}-${formatIp(end)} has no address that a container can use`);
  }
  return usable;
}

function maxIp(a: Ip, b: Ip): Ip {
  return a.value > b.value ? a : b;
}

function minIp(a: Ip, b: Ip): Ip {
  return a.value < b.value ? a : b;
}

function defaultRange(subnet: Prefix): Omit<Range, "subnet"> {
  const network = firstAddress(subnet);
  const last = lastAddress(subnet);
  const first = offsetIp(network, 1);
  if (subnet.length >= addressBits(subnet.ip.family) - 1 || first === undefined) {
    return { start: network, end: last, gateway: undefined };
  }
  const end = subnet.ip.family === 4 ? { ...last, value: last.value - 1n } : last;
  return { start: first, end, gateway: first };
}

/** Returns the range that contains `ip`, if any. */
export function rangeFor(set: RangeSet, ip: Ip): Range | undefined {
  return set.find((range) => inSpan({ from: range.start, to: range.end }, ip));
}

export function isGateway(set: RangeSet, ip: Ip): boolean {
  return set.some(({ gateway }) => gateway !== undefined && equalIp(gateway, ip));
}

/** Counts the allocatable addresses in a set, excluding gateways. */
export function sizeOfSet(set: RangeSet): bigint {
  const gateways = new Set<bigint>();
  let size = 0n;
  for (const { start, end, gateway } of set) {
    size += end.value - start.value + 1n;
    if (gateway !== undefined && rangeFor(set, gateway) !== undefined) gateways.add(gateway.value);
  }
  return size - BigInt(gateways.size);
}

/**
 * Returns the set's addresses in the reference plugin's round-robin order: starting after `last`, wrapping around and
 * ending with `last`. If `last` is not in the set, starts at the first address.
 */
export function spansAfter(set: RangeSet, last: Ip | undefined): readonly Span[] {
  const spans = set.map((range) => ({ range, from: range.start, to: range.end }));
  const at = last === undefined ? -1 : set.findIndex((range) => inSpan({ from: range.start, to: range.end }, last));
  const current = spans[at];
  if (current === undefined || last === undefined) return spans;
  const next = offsetIp(last, 1);
  const head = next === undefined || equalIp(last, current.to) ? [] : [{ ...current, from: next }];
  return [...head, ...spans.slice(at + 1), ...spans.slice(0, at), { ...current, to: last }];
}

/** Formats a set like the reference plugin: `10.1.0.1-10.1.0.254,10.2.0.1-10.2.0.9`. */
export function formatSet(set: RangeSet): string {
  return set.map(formatRange).join(",");
}

function formatRange({ start, end }: Range): string {
  return `${formatIp(start)}-${formatIp(end)}`;
}

function inSpan({ from, to }: Pick<Span, "from" | "to">, ip: Ip): boolean {
  return from.family === ip.family && from.value <= ip.value && ip.value <= to.value;
}

function rangesOverlap(a: Range, b: Range): boolean {
  return a.start.family === b.start.family && a.start.value <= b.end.value && b.start.value <= a.end.value;
}

function setsOverlap(a: RangeSet, b: RangeSet): boolean {
  return a.some((range) => b.some((other) => rangesOverlap(range, other)));
}

function configError(reason: string): NetError {
  return new NetError("invalid", { tried: "use the configured address ranges", reason });
}
