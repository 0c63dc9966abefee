import type { Prefix } from "../lib/address.ts";
import type { Name } from "./name.ts";
import type { DnsRecord } from "./record.ts";
import { reverseName } from "./reverse.ts";
import { buildReverseZones, isBelow } from "./reverse-zones.ts";
import type { Zone } from "./zone.ts";
import type { Zones } from "./zones.ts";

/** Returns true if a canonical address belongs to a reverse zone that is being added or removed. */
type AddressFilter = (address: string) => boolean;

/** Maintains reverse zones as ranges and nodes change, and filters PTR records to match. */
export class ReverseNames {
  readonly #zones: Zones;
  readonly #forwarded: ReadonlySet<Name>;
  #claimed = new Map<Name, Zone>();
  #ranges: readonly Prefix[] = [];
  /** Reference counts of the addresses that are served individually, such as node addresses. */
  readonly #addresses = new Map<string, number>();
  /** Zones that are being removed and no longer accept records. */
  #closing: ReadonlyMap<Name, Zone> = new Map();

  constructor(zones: Zones, forwarded: readonly Name[]) {
    this.#zones = zones;
    this.#forwarded = new Set(forwarded);
  }

  /**
   * Sets the served ranges. The `republish` callback must store the affected records again. The callback runs before
   * zones are removed and again after zones are added. Returns the zones of new ranges, which accept records but which
   * the caller must open.
   */
  claim(
    ranges: readonly Prefix[],
    republish: (isAffected: AddressFilter, change: "added" | "removed") => void,
  ): ReadonlyMap<Name, Zone> {
    if (Bun.deepEquals(ranges, this.#ranges)) return new Map();
    const before = this.#claimed;
    const after = buildReverseZones({ ranges, addresses: this.#addresses.keys(), forwarded: this.#forwarded });
    this.#ranges = ranges;
    this.#claimed = after;
    this.#closing = subtractZones(before, after);
    if (this.#closing.size > 0) republish(buildAddressFilter(this.#closing), "removed");
    for (const name of this.#closing.keys()) this.#zones.close(name);
    this.#closing = new Map();
    const opening = subtractZones(after, before);
    for (const zone of opening.values()) {
      if (zone.countedAs === undefined) this.#zones.prepare(zone);
      else this.#zones.open(zone);
    }
    if (opening.size > 0) republish(buildAddressFilter(opening), "added");
    return new Map([...opening].filter(([, { countedAs }]) => countedAs === undefined));
  }

  /** Adjusts each address's reference count. Remove an address's records before releasing its last reference. */
  count(addresses: readonly string[], change: 1 | -1): void {
    const addedOrRemoved = addresses.filter((address) => {
      const before = this.#addresses.get(address) ?? 0;
      if (before + change === 0) this.#addresses.delete(address);
      else this.#addresses.set(address, before + change);
      return before === 0 || before + change === 0;
    });
    if (addedOrRemoved.length === 0) return;
    for (const [name, zone] of buildReverseZones({
      ranges: this.#ranges,
      addresses: addedOrRemoved,
      forwarded: this.#forwarded,
    })) {
      if (zone.countedAs === undefined) continue;
      if (change > 0) {
        this.#claimed.set(name, zone);
        this.#zones.open(zone);
      } else {
        this.#claimed.delete(name);
        this.#zones.close(name);
      }
    }
  }

  /** Filters out PTR records that belong to no served zone. */
  claimed(records: readonly DnsRecord[]): readonly DnsRecord[] {
    return records.filter(({ name, data }) => data.type !== "PTR" || this.#isServed(name));
  }

  /** Filters out PTR records outside the served ranges. */
  inRanges(records: readonly DnsRecord[]): readonly DnsRecord[] {
    return records.filter(
      ({ name, data }) => data.type !== "PTR" || (this.#isServed(name) && !this.#isSingleAddressZone(name)),
    );
  }

  #isServed(name: Name): boolean {
    return isInZones(name, this.#claimed) && !isInZones(name, this.#closing);
  }

  #isSingleAddressZone(name: Name): boolean {
    return this.#claimed.get(name)?.countedAs !== undefined;
  }
}

function buildAddressFilter(zones: ReadonlyMap<Name, Zone>): AddressFilter {
  return (address) => isInZones(reverseName(address), zones);
}

export function isInZones(name: Name, zones: ReadonlyMap<Name, Zone>): boolean {
  return zones.size > 0 && (zones.has(name) || isBelow(name, zones));
}

/**
 * Returns the zones that are in `zones` but not in `others`. A range zone and a single-address zone differ even if
 * their names match.
 */
function subtractZones(zones: ReadonlyMap<Name, Zone>, others: ReadonlyMap<Name, Zone>): Map<Name, Zone> {
  return new Map(
    [...zones].filter(([name, { countedAs }]) => others.get(name)?.countedAs !== countedAs || !others.has(name)),
  );
}
