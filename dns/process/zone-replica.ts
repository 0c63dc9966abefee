import type { Name } from "../name.ts";
import type { DnsRecord } from "../record.ts";
import { createDcosZone, type Zone } from "../zone.ts";
import { type ExistenceChange, findEnclosingZone, type NameData, type ServedZones, Zones } from "../zones.ts";
import { createTable, type WritableTable } from "./tables.ts";

/**
 * The DNS process's copy of the local zones. Records and zones can arrive in any order, and those of two agents coexist
 * during a restart. The store therefore accepts every name, and each lookup determines the zone.
 */
export class ZoneReplica implements ServedZones {
  readonly #store = new Zones([]);
  /** The zones that `trackExistence` has not reported yet. */
  #changedZones: Name[] | undefined;
  readonly zones = createTable<Zone>((name) => this.#changedZones?.push(name));
  readonly records: WritableTable<readonly DnsRecord[]> = {
    keys: () => this.#store.origins(),
    get: (origin) => this.#store.recordsOf(origin),
    set: (origin, records = []) => {
      // The store would keep the TTL of a record that it already has.
      this.#store.put(origin, []);
      this.#store.put(origin, records);
    },
  };

  constructor() {
    this.#store.prepare(createDcosZone(""));
  }

  zoneOf(name: Name): Zone | undefined {
    return findEnclosingZone(this.zones, name);
  }

  get(name: Name): NameData | undefined {
    return this.#withZone(name, this.#store.get(name));
  }

  outline(name: Name): NameData | undefined {
    const outline = this.#withZone(name, this.#store.outline(name));
    // If the zone opens later, the name's first query publishes it.
    if (outline === undefined) this.#store.unfollow(name);
    return outline;
  }

  exists(name: Name): boolean {
    return this.#store.exists(name);
  }

  settle(wantsNewNames?: () => boolean): IteratorObject<Name> {
    return this.#store.settle(wantsNewNames);
  }

  follow(name: Name): boolean {
    return this.#store.follow(name);
  }

  trackExistence(): () => ExistenceChange | undefined {
    const takeFromStore = this.#store.trackExistence();
    this.#changedZones = [...this.zones.keys()];
    return () => {
      const name = this.#changedZones?.pop();
      return name === undefined ? takeFromStore() : { kind: "zone", name, exists: this.zones.get(name) !== undefined };
    };
  }

  #withZone(name: Name, data: NameData | undefined): NameData | undefined {
    const zone = data && this.zoneOf(name);
    return data && zone && { zone, sets: data.sets };
  }
}
