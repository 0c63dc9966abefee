import { TYPE } from "./codes.ts";
import { type Name, parentName } from "./name.ts";
import { type DnsRecord, isSendable, recordType } from "./record.ts";
import { Arena, NULL } from "./store/arena.ts";
import { Lists } from "./store/lists.ts";
import { NameTree } from "./store/name-tree.ts";
import { Origins } from "./store/origins.ts";
import { Records } from "./store/records.ts";
import { buildApexRecords, type Zone } from "./zone.ts";

/**
 * Word offsets in a name node: the sorted record list, the number of names with records in its subtree, and its flags.
 */
const NODE = { records: 0, namesWithRecords: 1, flags: 2, words: 3 } as const;
/** Node flags: the name has changed since `settle` was last called, and the caller of `settle` has a copy of it. */
const TOUCHED = 1;
const FOLLOWED = 2;
/** Node flags for `trackExistence`: the node is in its queue, and the name was last reported as existing. */
const QUEUED = 4;
const REPORTED = 8;
/** If a name has at least this many records, they are cached in decoded form, because each query reads them all. */
const MANY_RECORDS = 32;
const MAX_DECODED = 20_000;
/** The number of origins whose records wait for the observer in decoded form. */
const MAX_UNREAD = 2000;

/** An immutable, sorted set of records with the same name and type. */
export interface RecordSet {
  readonly type: number;
  readonly records: readonly DnsRecord[];
}

/** An immutable snapshot of a name's records. */
export interface NameData {
  readonly zone: Zone;
  readonly sets: readonly RecordSet[];
}

export interface ZoneCount {
  /** Names that have records, the apex included. */
  readonly names: number;
  readonly records: number;
}

/** Read access to the local zones. */
export interface ZoneLookup {
  /** Returns the longest zone that contains the name. */
  zoneOf(name: Name): Zone | undefined;
  /** Returns a name's records, or undefined if it has none. */
  get(name: Name): NameData | undefined;
  /** Returns true for names with records and for empty non-terminals (RFC 4592 section 2.2.2). */
  exists(name: Name): boolean;
}

/** The zones as a server uses them. See {@link Zones} for the methods. */
export type ServedZones = ZoneLookup & Pick<Zones, "settle" | "follow" | "outline" | "trackExistence">;

/** A name has appeared or disappeared. A zone is also reported if it has only changed, or is not open yet. */
export interface ExistenceChange {
  readonly kind: "name" | "zone";
  readonly name: Name;
  readonly exists: boolean;
}

/** Receives the origin of changed records, or the name of a zone that has opened or closed. */
export type ZonesObserver = (table: "records" | "zones", key: string) => void;

/**
 * Stores all local zones. Records belong to origins (a task, a virtual IP, the cluster), and identical records are
 * shared and reference-counted. Update cost is proportional to the change. Lookups return immutable data, so a reader
 * never sees a partial update of a name.
 */
export class Zones implements ZoneLookup {
  readonly #zones = new Map<Name, Zone>();
  readonly #unopened = new Set<Name>();
  readonly #arena = new Arena();
  readonly #tree = new NameTree(this.#arena, NODE.words);
  readonly #lists = new Lists(this.#arena);
  readonly #records = new Records(this.#arena, this.#tree);
  readonly #origins = new Origins(this.#arena);
  readonly #decoded = new Map<number, DnsRecord>();
  /** The observer usually reads an origin's records right after they have changed. */
  readonly #unread = new Map<string, readonly DnsRecord[]>();
  /** Counts by apex node. Each entry holds a reference to its node. */
  readonly #counts = new Map<number, { names: number; records: number }>();
  /** Nodes changed since the last `settle`. Each node stays referenced until `settle` yields its name. */
  #touched: number[] = [];
  #observer: ZonesObserver | undefined;
  /** The changes that `trackExistence` has not returned yet. Each node stays referenced until then. */
  #unreported: { readonly nodes: number[]; zones: Name[] } | undefined;

  constructor(zones: readonly Zone[]) {
    for (const zone of zones) this.prepare(zone);
    for (const zone of zones) this.open(zone);
  }

  /** Reports changes to `observer` instead of `settle`, for zones that another process serves. */
  observe(observer: ZonesObserver): void {
    this.settle(() => false).toArray();
    this.#observer = observer;
  }

  /**
   * Adds a zone that accepts records but is not authoritative until `open` is called. Until then, queries for names in
   * the zone are forwarded. The zone must not be above or below a name that has records.
   */
  prepare(zone: Zone): void {
    if (!this.#zones.has(zone.name)) this.#counts.set(this.#tree.intern(zone.name), { names: 0, records: 0 });
    this.#zones.set(zone.name, zone);
    this.#unopened.add(zone.name);
    this.#unreported?.zones.push(zone.name);
    this.#observer?.("zones", zone.name);
  }

  /**
   * Starts serving a zone. Unless the zone is already prepared, it must not be above or below a name that has records.
   */
  open(zone: Zone): void {
    this.prepare(zone);
    this.#unopened.delete(zone.name);
    this.put(`zone/${zone.name}`, buildApexRecords(zone));
  }

  /** Stops serving a zone. The caller must first remove all of its records except the SOA and NS records. */
  close(name: Name): void {
    this.put(`zone/${name}`, []);
    if (this.exists(name)) throw new Error(`zone ${name} still has records`);
    if (!this.#zones.delete(name)) return;
    const apex = this.#tree.find(name);
    this.#counts.delete(apex);
    this.#tree.release(apex);
    this.#unreported?.zones.push(name);
    this.#observer?.("zones", name);
  }

  /**
   * Replaces an origin's records. An empty list removes the origin. Returns the number of records skipped because they
   * are invalid or outside all zones.
   */
  put(origin: string, records: readonly DnsRecord[]): number {
    const stored = this.#store(records);
    for (const record of this.#origins.swap(origin, stored)) this.#remove(record);
    const isWanted = this.#observer !== undefined && this.#unread.size < MAX_UNREAD;
    if (isWanted && stored.length > 0 && stored.length === records.length) this.#unread.set(origin, records);
    else this.#unread.delete(origin);
    this.#observer?.("records", origin);
    return records.length - stored.length;
  }

  /** Like {@link put}, but keeps the origin's other records. */
  add(origin: string, records: readonly DnsRecord[]): void {
    this.#origins.swap(origin, this.#store(records).concat(this.#origins.swap(origin, [])));
    this.#unread.delete(origin);
    this.#observer?.("records", origin);
  }

  #store(records: readonly DnsRecord[]): number[] {
    const stored: number[] = [];
    for (const record of records) {
      const added = isSendable(record) ? this.#add(record) : NULL;
      if (added !== NULL) stored.push(added);
    }
    return stored;
  }

  /** Every origin that has records. */
  origins(): Iterable<string> {
    return this.#origins.keys();
  }

  /** Returns undefined if the origin has no records. */
  recordsOf(origin: string): readonly DnsRecord[] | undefined {
    const unread = this.#unread.get(origin);
    if (this.#unread.delete(origin)) return unread;
    const records = this.#records;
    return this.#origins.get(origin)?.map((each) => records.read(each, this.#tree.nameOf(records.ownerOf(each))));
  }

  /**
   * Yields the names changed since the last call. A removed name is freed only after it has been yielded. While
   * `wantsNewNames` returns false, a name is skipped unless it was yielded before or passed to `follow`.
   */
  settle(wantsNewNames = (): boolean => true): IteratorObject<Name> {
    const touched = this.#touched;
    this.#touched = [];
    for (const node of touched) this.#arena.add(node + NODE.flags, -TOUCHED);
    return this.#releaseNames(touched, wantsNewNames);
  }

  *#releaseNames(nodes: readonly number[], wantsNewNames: () => boolean): Generator<Name> {
    for (const node of nodes) {
      if (wantsNewNames()) this.#setFlag(node, FOLLOWED);
      const name = this.#arena.get(node + NODE.flags) & FOLLOWED ? this.#tree.nameOf(node) : undefined;
      this.#tree.release(node);
      if (name !== undefined) yield name;
    }
  }

  /** Makes `settle` yield a name's future changes. Returns false if it already does, or if the name has no records. */
  follow(name: Name): boolean {
    const node = this.#tree.find(name);
    return node !== NULL && this.#lists.length(node + NODE.records) > 0 && this.#setFlag(node, FOLLOWED);
  }

  /** Undoes `follow`. */
  unfollow(name: Name): void {
    const node = this.#tree.find(name);
    if (node !== NULL) this.#clearFlag(node, FOLLOWED);
  }

  /**
   * Returns a function that takes the next change, beginning with all current zones and names. A name that disappears
   * and returns between two calls is not reported. Only the latest caller may use its function.
   */
  trackExistence(): () => ExistenceChange | undefined {
    this.#unreported = { nodes: this.#unreported?.nodes ?? [], zones: [...this.#zones.keys()] };
    const { nodes, zones } = this.#unreported;
    for (const node of this.#tree.nodes()) {
      this.#clearFlag(node, REPORTED);
      this.#queueExistence(node);
    }
    return () => {
      const name = zones.pop();
      return name === undefined ? this.#takeNameChange(nodes) : { kind: "zone", name, exists: this.#zones.has(name) };
    };
  }

  #queueExistence(node: number): void {
    if (this.#unreported !== undefined && this.#setFlag(node, QUEUED))
      this.#unreported.nodes.push(this.#tree.hold(node));
  }

  #takeNameChange(nodes: number[]): ExistenceChange | undefined {
    for (let node = nodes.pop(); node !== undefined; node = nodes.pop()) {
      const exists = this.#arena.get(node + NODE.namesWithRecords) > 0;
      const hasChanged = exists ? this.#setFlag(node, REPORTED) : this.#clearFlag(node, REPORTED);
      const name = hasChanged ? this.#tree.nameOf(node) : undefined;
      this.#clearFlag(node, QUEUED);
      this.#tree.release(node);
      if (name !== undefined) return { kind: "name", name, exists };
    }
    return undefined;
  }

  /** Returns false if the flag was already clear. */
  #clearFlag(node: number, flag: number): boolean {
    const flags = this.#arena.get(node + NODE.flags);
    this.#arena.set(node + NODE.flags, flags & ~flag);
    return (flags & flag) !== 0;
  }

  /** Returns false if the flag was already set. */
  #setFlag(node: number, flag: number): boolean {
    const flags = this.#arena.get(node + NODE.flags);
    this.#arena.set(node + NODE.flags, flags | flag);
    return (flags & flag) === 0;
  }

  zoneOf(name: Name): Zone | undefined {
    const zone = findEnclosingZone(this.#zones, name);
    return zone === undefined || this.#unopened.has(zone.name) ? undefined : zone;
  }

  get(name: Name): NameData | undefined {
    const records = this.#recordsAt(name);
    const read = (record: number): DnsRecord => this.#records.read(record, name);
    if (records.length < MANY_RECORDS) return this.#buildNameData(name, records.map(read));
    if (this.#decoded.size > MAX_DECODED) this.#decoded.clear();
    return this.#buildNameData(
      name,
      records.map((record) => this.#decoded.getOrInsertComputed(record, read)),
    );
  }

  /** Returns the subset that workers need: all address records and one record of each other type. */
  outline(name: Name): NameData | undefined {
    let last = 0;
    const needed = this.#recordsAt(name).filter((record) => {
      const before = last;
      last = this.#records.typeOf(record);
      return last !== before || last === TYPE.A || last === TYPE.AAAA;
    });
    return this.#buildNameData(
      name,
      needed.map((record) => this.#records.read(record, name)),
    );
  }

  #recordsAt(name: Name): number[] {
    const node = this.#tree.find(name);
    return node === NULL ? [] : this.#lists.items(node + NODE.records);
  }

  #buildNameData(name: Name, records: readonly DnsRecord[]): NameData | undefined {
    if (records.length === 0) return undefined;
    const zone = findEnclosingZone(this.#zones, name);
    if (zone === undefined) throw new Error(`${name} is outside all zones`);
    return { zone, sets: groupRecordSets(records) };
  }

  exists(name: Name): boolean {
    const node = this.#tree.find(name);
    return node !== NULL && this.#arena.get(node + NODE.namesWithRecords) > 0;
  }

  /** Memory used by names, records and origins. */
  get bytes(): number {
    return this.#arena.used * Int32Array.BYTES_PER_ELEMENT;
  }

  zones(): Zone[] {
    return [...this.#zones.values()];
  }

  /** Returns counts by zone, aggregating small zones under `countedAs`. */
  counts(): ReadonlyMap<Name, ZoneCount> {
    const counts = new Map<Name, ZoneCount>();
    for (const { name, countedAs = name } of this.#zones.values()) {
      const own = this.#counts.get(this.#tree.find(name)) ?? ZERO_COUNT;
      const others = counts.get(countedAs) ?? ZERO_COUNT;
      counts.set(countedAs, { names: own.names + others.names, records: own.records + others.records });
    }
    return counts;
  }

  /** Yields names with records in arbitrary order. Concurrent changes may or may not be included. */
  *[Symbol.iterator](): Generator<{ readonly name: Name; readonly data: NameData }> {
    for (const name of this.#tree.names()) {
      const data = this.get(name);
      if (data !== undefined) yield { name, data };
    }
  }

  *records(): Generator<DnsRecord> {
    for (const { data } of this) for (const { records } of data.sets) yield* records;
  }

  /**
   * Adds a record. If an identical record exists, increments that record's reference count instead and keeps its TTL.
   * Returns {@link NULL} if the record is outside all zones.
   */
  #add(newRecord: DnsRecord): number {
    const records = this.#records;
    const record = records.store(newRecord);
    const node = records.ownerOf(record);
    const apex = this.#findApex(node);
    const { index, same } = this.#search(node, record);
    if (apex === NULL || same !== NULL) {
      records.free(record);
      if (same !== NULL) records.addHolders(same, 1);
      return same;
    }
    this.#updateCounts(node, apex, 1);
    this.#lists.insert(node + NODE.records, index, record);
    return record;
  }

  #remove(record: number): void {
    if (this.#records.addHolders(record, -1) > 0) return;
    const node = this.#records.ownerOf(record);
    this.#lists.remove(node + NODE.records, this.#search(node, record).index);
    this.#updateCounts(node, this.#findApex(node), -1);
    this.#decoded.delete(record);
    this.#records.free(record);
  }

  /** Updates counts for an added or removed record. Call while the record is not in the node's list. */
  #updateCounts(node: number, apex: number, change: 1 | -1): void {
    const count = this.#counts.get(apex);
    if (count === undefined) throw new Error(`${this.#tree.nameOf(node)} is outside all zones`);
    if (this.#observer === undefined && this.#setFlag(node, TOUCHED)) this.#touched.push(this.#tree.hold(node));
    count.records += change;
    if (this.#lists.length(node + NODE.records) > 0) return;
    count.names += change;
    const outside = this.#tree.parentOf(apex);
    for (let at = node; at !== outside; at = this.#tree.parentOf(at)) {
      const names = this.#arena.add(at + NODE.namesWithRecords, change);
      if (names === 0 || names === change) this.#queueExistence(at);
    }
  }

  #findApex(node: number): number {
    let at = node;
    while (at !== NULL && !this.#counts.has(at)) at = this.#tree.parentOf(at);
    return at;
  }

  /** Returns the record's sorted position in the node and the existing equal record, if any. */
  #search(node: number, record: number): { readonly index: number; readonly same: number } {
    let low = 0;
    let high = this.#lists.length(node + NODE.records);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const each = this.#lists.at(node + NODE.records, middle);
      const order = this.#records.compare(each, record);
      if (order === 0) return { index: middle, same: each };
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return { index: low, same: NULL };
  }
}

/** Returns the longest zone that contains the name. */
export function findEnclosingZone(zones: Pick<ReadonlyMap<Name, Zone>, "get">, name: Name): Zone | undefined {
  for (let rest = name; rest !== ""; rest = parentName(rest)) {
    const zone = zones.get(rest);
    if (zone !== undefined) return zone;
  }
  return zones.get("");
}

const ZERO_COUNT: ZoneCount = { names: 0, records: 0 };

function groupRecordSets(sorted: readonly DnsRecord[]): RecordSet[] {
  const sets: { readonly type: number; readonly records: DnsRecord[] }[] = [];
  for (const record of sorted) {
    const type = recordType(record.data);
    const last = sets.at(-1);
    if (last?.type === type) last.records.push(record);
    else sets.push({ type, records: [record] });
  }
  return sets;
}
