import { TYPE } from "./codes.ts";
import { type Name, parentOf } from "./name.ts";
import { type DnsRecord, isSendable, typeOf } from "./record.ts";
import { Arena, NULL } from "./store/arena.ts";
import { Lists } from "./store/lists.ts";
import { NameTree } from "./store/name-tree.ts";
import { Origins } from "./store/origins.ts";
import { Records } from "./store/records.ts";
import { apexRecords, type Zone } from "./zone.ts";

/** Words of a name's node: the list of its records in their order, how many names at and below it have records, and
 *  the last round in which it changed. */
const NODE = { records: 0, inhabited: 1, touched: 2, words: 3 } as const;
/** Records of a name that has so many stay decoded, up to a number in all: every query reads them all. */
const MANY_RECORDS = 32;
const MAX_DECODED = 20_000;

/** Records of one type at a name, in their order before rotation; never changes. */
export interface RecordSet {
  readonly type: number;
  readonly records: readonly DnsRecord[];
}

/** All that is known of a name; never changes. */
export interface NameData {
  readonly zone: Zone;
  readonly sets: readonly RecordSet[];
}

/** What a zone holds. */
export interface ZoneCount {
  /** Names that have records, the apex included. */
  readonly names: number;
  readonly records: number;
}

/** What answers are made from. */
export interface ZoneLookup {
  /** The zone of a name: the longest that it is under. */
  zoneOf(name: Name): Zone | undefined;
  /** Records of a name; undefined when it has none. */
  get(name: Name): NameData | undefined;
  /** True for names with records and for those above them in the zone (empty non-terminals, RFC 4592 section 2.2.2). */
  exists(name: Name): boolean;
}

/** All local zones. Each origin (a task, a virtual IP, the cluster) has its own records; a record that several origins
 *  have is there once, until the last of them goes. A change costs what it changes; what is read of a name never
 *  changes, so a reader has either all of a change at that name or nothing of it. */
export class Zones implements ZoneLookup {
  readonly #zones = new Map<Name, Zone>();
  readonly #unopened = new Set<Name>();
  readonly #arena = new Arena();
  readonly #tree = new NameTree(this.#arena, NODE.words);
  readonly #lists = new Lists(this.#arena);
  readonly #records = new Records(this.#arena, this.#tree);
  readonly #origins = new Origins(this.#arena);
  readonly #decoded = new Map<number, DnsRecord>();
  /** By the node of a zone's apex, which is held. */
  readonly #counts = new Map<number, { names: number; records: number }>();
  /** Nodes that changed in this round, which are held until `settle` has named them. */
  #touched: number[] = [];
  #round = 1;

  constructor(zones: readonly Zone[]) {
    for (const zone of zones) this.prepare(zone);
    for (const zone of zones) this.open(zone);
  }

  /** Takes records of one zone more, which is neither above nor below a name that has records. What isn't there is
   *  asked of others until the zone is opened. */
  prepare(zone: Zone): void {
    if (!this.#zones.has(zone.name)) this.#counts.set(this.#tree.intern(zone.name), { names: 0, records: 0 });
    this.#zones.set(zone.name, zone);
    this.#unopened.add(zone.name);
  }

  /** Answers for one zone more, which is prepared, or neither above nor below a name that has records. */
  open(zone: Zone): void {
    this.prepare(zone);
    this.#unopened.delete(zone.name);
    this.put(`zone/${zone.name}`, apexRecords(zone));
  }

  /** Answers for a zone no more, all of whose other records have gone. */
  close(name: Name): void {
    this.put(`zone/${name}`, []);
    if (this.exists(name)) throw new Error(`zone ${name} has records still`);
    if (!this.#zones.delete(name)) return;
    const apex = this.#tree.find(name);
    this.#counts.delete(apex);
    this.#tree.release(apex);
  }

  /** Replaces all records of an origin; with none the origin is forgotten. Records outside all zones, or that can't
   *  go on the wire, are left out, and their number is returned. */
  put(origin: string, records: readonly DnsRecord[]): number {
    const held = records
      .map((record) => (isSendable(record) ? this.#add(record) : NULL))
      .filter((record) => record !== NULL);
    for (const record of this.#origins.swap(origin, held)) this.#remove(record);
    return records.length - held.length;
  }

  /** Every origin that has records. */
  origins(): Iterable<string> {
    return this.#origins.keys();
  }

  /** Names whose records became different since the last call. One that is gone takes memory until it has been read
   *  from here. */
  settle(): IteratorObject<Name> {
    const touched = this.#touched;
    this.#touched = [];
    this.#round = (this.#round + 1) | 0 || 1;
    return touched.values().map((node) => {
      const name = this.#tree.nameOf(node);
      this.#tree.release(node);
      return name;
    });
  }

  zoneOf(name: Name): Zone | undefined {
    const zone = this.#zoneAround(name);
    return zone === undefined || this.#unopened.has(zone.name) ? undefined : zone;
  }

  #zoneAround(name: Name): Zone | undefined {
    for (let rest = name; rest !== ""; rest = parentOf(rest)) {
      const zone = this.#zones.get(rest);
      if (zone !== undefined) return zone;
    }
    return this.#zones.get("");
  }

  get(name: Name): NameData | undefined {
    const records = this.#recordsAt(name);
    const read = (record: number): DnsRecord => this.#records.read(record, name);
    if (records.length < MANY_RECORDS) return this.#dataOf(name, records.map(read));
    if (this.#decoded.size > MAX_DECODED) this.#decoded.clear();
    return this.#dataOf(
      name,
      records.map((record) => this.#decoded.getOrInsertComputed(record, read)),
    );
  }

  /** What the workers need of a name: all its addresses, and one record of each other type. */
  outline(name: Name): NameData | undefined {
    let last = 0;
    const needed = this.#recordsAt(name).filter((record) => {
      const before = last;
      last = this.#records.typeOf(record);
      return last !== before || last === TYPE.A || last === TYPE.AAAA;
    });
    return this.#dataOf(
      name,
      needed.map((record) => this.#records.read(record, name)),
    );
  }

  #recordsAt(name: Name): number[] {
    const node = this.#tree.find(name);
    return node === NULL ? [] : this.#lists.items(node + NODE.records);
  }

  #dataOf(name: Name, records: readonly DnsRecord[]): NameData | undefined {
    if (records.length === 0) return undefined;
    const zone = this.#zoneAround(name);
    if (zone === undefined) throw new Error(`${name} is outside all zones`);
    return { zone, sets: setsOf(records) };
  }

  exists(name: Name): boolean {
    const node = this.#tree.find(name);
    return node !== NULL && this.#arena.get(node + NODE.inhabited) > 0;
  }

  /** Memory that names, records and origins take. */
  get bytes(): number {
    return this.#arena.used * Int32Array.BYTES_PER_ELEMENT;
  }

  zones(): Zone[] {
    return [...this.#zones.values()];
  }

  /** By zone; many small ones together, under the name that they are counted as. */
  counts(): ReadonlyMap<Name, ZoneCount> {
    const counts = new Map<Name, ZoneCount>();
    for (const { name, countedAs = name } of this.#zones.values()) {
      const own = this.#counts.get(this.#tree.find(name)) ?? NOTHING;
      const others = counts.get(countedAs) ?? NOTHING;
      counts.set(countedAs, { names: own.names + others.names, records: own.records + others.records });
    }
    return counts;
  }

  /** Every name that has records, in no order. Those that come or go meanwhile may be among them or not. */
  *[Symbol.iterator](): Generator<{ readonly name: Name; readonly data: NameData }> {
    for (const name of this.#tree.names()) {
      const data = this.get(name);
      if (data !== undefined) yield { name, data };
    }
  }

  /** The records of all those names. */
  *records(): Generator<DnsRecord> {
    for (const { data } of this) for (const { records } of data.sets) yield* records;
  }

  /** One origin more has this content; the TTL is that of the first. {@link NULL} outside all zones. */
  #add(given: DnsRecord): number {
    const records = this.#records;
    const record = records.store(given);
    const node = records.ownerOf(record);
    const apex = this.#apexOf(node);
    const { index, same } = this.#search(node, record);
    if (apex === NULL || same !== NULL) {
      records.free(record);
      if (same !== NULL) records.addHolders(same, 1);
      return same;
    }
    this.#count(node, apex, 1);
    this.#lists.insert(node + NODE.records, index, record);
    return record;
  }

  #remove(record: number): void {
    if (this.#records.addHolders(record, -1) > 0) return;
    const node = this.#records.ownerOf(record);
    this.#lists.remove(node + NODE.records, this.#search(node, record).index);
    this.#count(node, this.#apexOf(node), -1);
    this.#decoded.delete(record);
    this.#records.free(record);
  }

  /** Notes a record that comes or goes, while it isn't in the list of its node. */
  #count(node: number, apex: number, change: 1 | -1): void {
    const count = this.#counts.get(apex);
    if (count === undefined) throw new Error(`${this.#tree.nameOf(node)} is outside all zones`);
    if (this.#arena.get(node + NODE.touched) !== this.#round) {
      this.#arena.set(node + NODE.touched, this.#round);
      this.#touched.push(this.#tree.hold(node));
    }
    count.records += change;
    if (this.#lists.length(node + NODE.records) > 0) return;
    count.names += change;
    const outside = this.#tree.parentOf(apex);
    for (let at = node; at !== outside; at = this.#tree.parentOf(at)) this.#arena.add(at + NODE.inhabited, change);
  }

  #apexOf(node: number): number {
    let at = node;
    while (at !== NULL && !this.#counts.has(at)) at = this.#tree.parentOf(at);
    return at;
  }

  /** Where a record is or belongs among those of a node, and the one there with the same content. */
  #search(node: number, record: number): { readonly index: number; readonly same: number } {
    let low = 0;
    let high = this.#lists.length(node + NODE.records);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const each = this.#lists.at(node + NODE.records, middle);
      const side = this.#records.compare(each, record);
      if (side === 0) return { index: middle, same: each };
      if (side < 0) low = middle + 1;
      else high = middle;
    }
    return { index: low, same: NULL };
  }
}

const NOTHING: ZoneCount = { names: 0, records: 0 };

function setsOf(sorted: readonly DnsRecord[]): RecordSet[] {
  const sets: { readonly type: number; readonly records: DnsRecord[] }[] = [];
  for (const record of sorted) {
    const type = typeOf(record.data);
    const last = sets.at(-1);
    if (last?.type === type) last.records.push(record);
    else sets.push({ type, records: [record] });
  }
  return sets;
}
