import type { Kernel } from "../../kernel/kernel.ts";
import {
  compareIp,
  contains,
  type Family,
  formatPrefix,
  type Ip,
  lastAddress,
  networkPrefix,
  offsetIp,
  overlaps,
  type Prefix,
  parsePrefix,
  prefixSize,
} from "../../lib/address.ts";
import { type Lane, laneStart } from "./lane.ts";

/** An address range in use, with a description of the interface address or route that uses the range. */
export interface UsedRange {
  readonly prefix: Prefix;
  readonly by: string;
}

/** Routes with a shorter prefix are ignored: the default route, and the two /1 routes with which VPNs override it. */
const MIN_PREFIX_LENGTH = 2;
/**
 * Private and shared address space (RFC 1918, RFC 6598, RFC 4193) in search order. 172.16.0.0/12 is last because
 * Docker allocates from it.
 */
const SPACES = ["10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "fd01:e::/32"].map(parsePrefix);

/** A range that is larger than necessary takes at most this fraction of the free addresses in its space. */
const MAX_SHARE = 32n;

const PRIVATE_SPACES = [...SPACES, ...["192.168.0.0/16", "fc00::/7"].map(parsePrefix)];

/** Returns true if the whole range is private or shared address space. */
export function isPrivateRange({ ip, length }: Prefix): boolean {
  return PRIVATE_SPACES.some((space) => length >= space.length && contains(space, ip));
}

/** Returns the ranges of this host's addresses and routes, excluding default routes and dcos-net links. */
export function listUsedRanges(
  kernel: Pick<Kernel, "links" | "addresses" | "routes">,
  family: Family = 4,
): UsedRange[] {
  const managedLinks = new Set(
    kernel.links().flatMap(({ name, alias }) => (alias?.startsWith("dcos-net") ? name : [])),
  );
  const isForeign = (dev: string | undefined): boolean => dev === undefined || !managedLinks.has(dev);
  const routes = kernel.routes({ family }).filter(({ dst, dev }) => dst.length >= MIN_PREFIX_LENGTH && isForeign(dev));
  const addresses = kernel.addresses().filter(({ address, dev }) => address.ip.family === family && isForeign(dev));
  return [
    ...addresses.map(({ address, dev }) => ({
      prefix: networkPrefix(address),
      by: `${formatPrefix(address)} on ${dev}`,
    })),
    ...routes.map(({ dst, dev }) => ({ prefix: dst, by: `the route ${formatPrefix(dst)} dev ${dev ?? "?"}` })),
  ];
}

/**
 * Tries each prefix length in turn and returns the highest free range, because sites usually allocate from the bottom.
 * If `pool` has ranges of the address family, only those ranges are searched.
 */
export function findFreeRange(
  lengths: readonly number[],
  usedRanges: readonly UsedRange[],
  family: Family = 4,
  pool: readonly Prefix[] = [],
  lane?: Lane,
): Prefix | undefined {
  for (const length of lengths) {
    for (const space of listSpaces(family, pool)) {
      const found = length >= space.length && findInSpace(space, length, usedRanges, lane);
      if (found) return found;
    }
  }
  return undefined;
}

/**
 * Returns a free IPv4 range whose prefix length is between `preferredLength` and `maxLength`. Ranges shrink as their
 * space fills, so that a small pool still has room for many networks.
 */
export function findSharedRange(
  preferredLength: number,
  maxLength: number,
  usedRanges: readonly UsedRange[],
  pool: readonly Prefix[] = [],
  lane?: Lane,
): Prefix | undefined {
  for (const space of listSpaces(4, pool)) {
    const maxSize = countFree(space, usedRanges) / MAX_SHARE;
    for (let length = Math.max(space.length, Math.min(preferredLength, maxLength)); length <= maxLength; length++) {
      if (length < maxLength && prefixSize({ ip: space.ip, length }) > maxSize) continue;
      const found = findInSpace(space, length, usedRanges, lane);
      if (found !== undefined) return found;
    }
  }
  return undefined;
}

function listSpaces(family: Family, pool: readonly Prefix[]): Prefix[] {
  const hasFamily = ({ ip }: Prefix): boolean => ip.family === family;
  return (pool.some(hasFamily) ? pool : SPACES).filter(hasFamily);
}

function countFree(space: Prefix, usedRanges: readonly UsedRange[]): bigint {
  const used = usedRanges.flatMap(({ prefix }) => (overlaps(prefix, space) ? networkPrefix(prefix) : []));
  let free = prefixSize(space);
  let enclosing: Prefix | undefined;
  for (const prefix of used.sort((a, b) => compareIp(a.ip, b.ip) || a.length - b.length)) {
    if (enclosing !== undefined && overlaps(enclosing, prefix)) continue;
    enclosing = prefix;
    free -= prefixSize(prefix);
  }
  return free > 0n ? free : 0n;
}

function findInSpace(space: Prefix, length: number, usedRanges: readonly UsedRange[], lane?: Lane): Prefix | undefined {
  const highest = findHighestFree(space, length, usedRanges, lastAddress(space));
  if (lane === undefined || highest === undefined || highest.ip.value === space.ip.value) return highest;
  // A master without a lane takes the highest range next, so the search starts below that range.
  const value = laneStart(lane, space.ip.value, highest.ip.value - 1n);
  return findHighestFree(space, length, usedRanges, { ...space.ip, value }) ?? highest;
}

function findHighestFree(
  space: Prefix,
  length: number,
  usedRanges: readonly UsedRange[],
  start: Ip,
): Prefix | undefined {
  for (let last: Ip | undefined = start; last !== undefined && contains(space, last);) {
    const candidate = networkPrefix({ ip: last, length });
    const conflict = usedRanges.find(({ prefix }) => overlaps(prefix, candidate))?.prefix;
    if (conflict === undefined) return candidate;
    // If the conflicting range is wider than the candidate, skip the whole range in one step, because it can contain
    // billions of IPv6 candidates.
    last = offsetIp(networkPrefix(conflict.length < length ? conflict : candidate).ip, -1);
  }
  return undefined;
}
