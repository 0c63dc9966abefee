import { isUnder, type Name } from "../name.ts";
import type { Zone } from "../zone.ts";
import type { ExistenceChange, ServedZones } from "../zones.ts";
import { truncateToZoneChild } from "./entry.ts";
import { MARK, markName } from "./marks.ts";
import type { SharedTable } from "./table.ts";

/**
 * Lets the workers deny missing names. The table has a mark for every existing name and nothing for a missing one, so
 * a name that is queried only once is as fast as any other, and a flood of such names needs no memory.
 */
export class Denials {
  readonly #table: SharedTable;
  readonly #takeChange: () => ExistenceChange | undefined;
  /** The marked zones by name. The value is the zone if the table also has its SOA record. */
  readonly #zones = new Map<Name, Zone | undefined>();
  /** Reference counts by domain. */
  readonly #reserved = new Map<Name, number>();

  constructor(table: SharedTable, zones: Pick<ServedZones, "trackExistence">) {
    this.#table = table;
    this.#takeChange = zones.trackExistence();
  }

  /** Publishes up to `limit` changes. Returns false if more may remain. Until they follow, workers deny no name. */
  publish(limit: number): boolean {
    for (let left = limit; left > 0; left--) {
      const change = this.#takeChange();
      this.#table.setMarksCurrent(change === undefined);
      if (change === undefined) return true;
      const { kind, name, exists } = change;
      if (kind === "zone") this.#markZone(name, exists);
      else if (exists) this.#table.nameMarks.add(markName(name, MARK.name));
      else this.#table.nameMarks.delete(markName(name, MARK.name));
    }
    return false;
  }

  /**
   * Enables denials in a zone until the zone changes. Call this method after the main thread has denied a name there,
   * which excludes zones that are not open or still loading, and the many reverse zones that no client queries.
   */
  enable(zone: Zone): void {
    if (!this.#zones.has(zone.name) || this.#zones.get(zone.name) !== undefined) return;
    this.#zones.set(zone.name, zone);
    this.reserve(listSoaDomains(zone), []);
    this.#table.putZone(zone.name, zone);
  }

  /**
   * Leaves the missing names in the `added` domains to the main thread, as well as all queries for these domains from
   * containers' sockets. `removed` undoes earlier reservations.
   */
  reserve(added: readonly Name[], removed: readonly Name[]): void {
    for (const domain of added) this.#countReservation(domain, 1);
    for (const domain of removed) this.#countReservation(domain, -1);
  }

  #countReservation(domain: Name, change: 1 | -1): void {
    const before = this.#reserved.get(domain) ?? 0;
    if (before === 0) this.#table.domainMarks.add(markName(domain, MARK.reserved));
    this.#reserved.set(domain, before + change);
    if (before + change > 0) return;
    this.#reserved.delete(domain);
    this.#table.domainMarks.delete(markName(domain, MARK.reserved));
  }

  #markZone(name: Name, exists: boolean): void {
    const enabled = this.#zones.get(name);
    if (enabled !== undefined) {
      this.#table.putZone(name, undefined);
      this.reserve([], listSoaDomains(enabled));
    }
    if (exists !== this.#zones.has(name)) this.#table.domainMarks[exists ? "add" : "delete"](markName(name, MARK.zone));
    if (exists) this.#zones.set(name, undefined);
    else this.#zones.delete(name);
  }
}

/** In these domains, the SOA record can share more labels with the question, so it is compressed differently. */
function listSoaDomains({ name, soa }: Zone): Name[] {
  return [soa.mname, soa.rname].flatMap((each) => (isUnder(each, name) ? (truncateToZoneChild(each, name) ?? []) : []));
}
