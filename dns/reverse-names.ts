import type { Prefix } from "../lib/address.ts";
import type { Name } from "./name.ts";
import type { DnsRecord } from "./record.ts";
import { reverseName } from "./reverse.ts";
import { isBelow, reverseZonesOf } from "./reverse-zones.ts";
import type { Zone } from "./zone.ts";
import type { Zones } from "./zones.ts";

/** Returns true if a canonical address belongs to a reverse zone that is being added or removed. */
type ZoneChange = (address: string) => boolean;

/** Maintains reverse zones as ranges and nodes change, and filters PTR records to match. */
export class ReverseNames {
  readonly #zones: Zones;
  readonly #forwarded: ReadonlySet<Name>;
  #claimed = new Map<Name, Zone>();
  #ranges: readonly Prefix[] = [];
  /** Reference counts of individual addresses. */
  readonly #addresses = new Map<string, number>();
  /** Zones that are being removed and no longer accept records. */
  #closing: ReadonlyMap<Name, Zone> = new Map();

  constructor(zones: Zones, forwarded: readonly Name[]) {
    this.#zones = zones;
    this.#forwarded = new Set(forwarded);
  }

  /**
   * Sets the served ranges. The `republish` callback must store the affected records again. It runs before zones are
   * removed and again after zones are added.
   */
  claim(ranges: readonly Prefix[], putAgain: (change: ZoneChange) => void): void {
    if (Bun.deepEquals(ranges, this.#ranges)) return;
    const before = this.#claimed;
    const after = reverseZonesOf({ ranges, addresses: this.#addresses.keys(), forwarded: this.#forwarded });
    this.#ranges = ranges;
    this.#claimed = after;
    this.#closing = without(before, after);
    if (this.#closing.size > 0) putAgain(changeOf(this.#closing));
    for (const name of this.#closing.keys()) this.#zones.close(name);
    this.#closing = new Map();
    const opening = without(after, before);
    for (const zone of opening.values()) this.#zones.open(zone);
    if (opening.size > 0) putAgain(changeOf(opening));
  }

  /** Adjusts each address's reference count. Remove an address's records before releasing its last reference. */
  count(addresses: readonly string[], change: 1 | -1): void {
    const flipped = addresses.filter((address) => {
      const before = this.#addresses.get(address) ?? 0;
      if (before + change === 0) this.#addresses.delete(address);
      else this.#addresses.set(address, before + change);
      return before === 0 || before + change === 0;
    });
    for (const [name, zone] of reverseZonesOf({
      ranges: this.#ranges,
      addresses: flipped,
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
    return records.filter(({ name, data }) => data.type !== "PTR" || this.#has(name));
  }

  /** Filters out PTR records outside the served ranges. */
  inRanges(records: readonly DnsRecord[]): readonly DnsRecord[] {
    return records.filter(({ name, data }) => data.type !== "PTR" || (this.#has(name) && !this.#isSingle(name)));
  }

  #has(name: Name): boolean {
    return isIn(name, this.#claimed) && !isIn(name, this.#closing);
  }

  #isSingle(name: Name): boolean {
    return this.#claimed.get(name)?.countedAs !== undefined;
  }
}

function changeOf(zones: ReadonlyMap<Name, Zone>): ZoneChange {
  return (address) => isIn(reverseName(address), zones);
}

function isIn(name: Name, zones: ReadonlyMap<Name, Zone>): boolean {
  return zones.has(name) || isBelow(name, zones);
}

/** Returns the set difference. A range zone and a single-address zone differ even if their names match. */
function without(zones: ReadonlyMap<Name, Zone>, others: ReadonlyMap<Name, Zone>): Map<Name, Zone> {
  return new Map(
    [...zones].filter(([name, { countedAs }]) => others.get(name)?.countedAs !== countedAs || !others.has(name)),
  );
}
