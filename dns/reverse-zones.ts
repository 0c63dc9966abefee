import type { Prefix } from "../lib/address.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import { type Name, parentName } from "./name.ts";
import { reverseName, reverseZones } from "./reverse.ts";
import { createDcosZone, type Zone } from "./zone.ts";

/** The addresses for which the server answers reverse queries. */
export interface ReverseClaims {
  /** Ranges that the cluster owns entirely: overlays and virtual IP pools. */
  readonly ranges: readonly Prefix[];
  /** Individual addresses on shared networks, such as node addresses, in canonical form. */
  readonly addresses: Iterable<string>;
  /** Configured forward zones, which take precedence over individual addresses. */
  readonly forwarded: ReadonlySet<Name>;
}

/**
 * Returns non-overlapping reverse zones by name. Each individual address gets its own zone so that queries for
 * neighboring addresses are still forwarded.
 */
export function buildReverseZones({ ranges, addresses, forwarded }: ReverseClaims): Map<Name, Zone> {
  const rangeZones = buildRangeZones(ranges);
  const zones = new Map(rangeZones);
  for (const address of addresses) {
    const name = reverseName(address);
    if (rangeZones.has(name) || isBelow(name, rangeZones) || forwarded.has(name) || isBelow(name, forwarded)) continue;
    zones.set(name, { ...createDcosZone(name), countedAs: address.includes(":") ? "ip6.arpa" : "in-addr.arpa" });
  }
  return zones;
}

/** Each node of a joining cluster adds its addresses separately, under the same ranges. */
const buildRangeZones = memoWeak((ranges: readonly Prefix[]): ReadonlyMap<Name, Zone> => {
  const names = new Set(ranges.flatMap(reverseZones));
  return new Map([...names].filter((name) => !isBelow(name, names)).map((name) => [name, createDcosZone(name)]));
});

/** Returns true if any zone other than the root is a proper ancestor of the name. */
export function isBelow(name: Name, zones: { has(name: Name): boolean }): boolean {
  for (let above = parentName(name); above !== ""; above = parentName(above)) if (zones.has(above)) return true;
  return false;
}
