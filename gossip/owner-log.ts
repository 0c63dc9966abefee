import { backedBy, hasValue, type LogEntry, valueBytes } from "./log-entry.ts";
import { utf8Length } from "./wire.ts";

/** All that an owner wrote with versions in (from, to], as far as it is still valid, in the order of versions. */
export interface Delta {
  readonly owner: string;
  readonly generation: number;
  readonly from: number;
  readonly to: number;
  /** The owner's highest version that the sender knows. */
  readonly latest: number;
  /** Highest version of a removal that the sender no longer has. */
  readonly floor: number;
  readonly entries: readonly LogEntry[];
}

/** Upper bound of the bytes that an entry takes in a delta. */
function entrySize(entry: Pick<LogEntry, "key" | "value">): number {
  return utf8Length(entry.key) + (valueBytes(entry) ?? 0) + 16;
}

/** Bytes of a delta besides its entries, at most. */
const DELTA_OVERHEAD = 300;

const INDEX_FROM = 24;
/** One replaced entry among so many is left where it was. A node that starts writes all its facts again: to close each
 *  gap at once would move all the others every time. */
const KEPT_PER_GAP = 8;

/** The facts of one owner in the order of their versions. Who has the log up to a version has every write up to it, or
 *  a later write of the same key: so a position is one number, and what follows it is one delta. */
export class OwnerLog {
  readonly owner: string;
  readonly generation: number;
  #version = 0;
  /** Highest version of a removal that is no longer kept: who is behind it must start over. */
  #floor = 0;
  #bytes = 0;
  #removalBytes = 0;
  /** By version. With an index, those that aren't in it were replaced. */
  #entries: LogEntry[] = [];
  #gaps = 0;
  /** By key, once there are so many that a search takes long. */
  #index: Map<string, LogEntry> | undefined;
  /** Monotonic time when a removal came, by its version. */
  #removals: Map<number, number> | undefined;

  constructor(owner: string, generation: number) {
    this.owner = owner;
    this.generation = generation;
  }

  get version(): number {
    return this.#version;
  }

  /** Removals up to this version aren't here any more, or never were. */
  get floor(): number {
    return this.#floor;
  }

  /** Bytes of keys and values. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Facts without removals, and their bytes, as they would be with these writes, which differ in their keys. */
  sizeWith(writes: Iterable<Pick<LogEntry, "key" | "value">>): { readonly count: number; readonly bytes: number } {
    let count = this.#entries.length - this.#gaps - (this.#removals?.size ?? 0);
    let bytes = this.#bytes - this.#removalBytes;
    for (const { key, value } of writes) {
      const before = this.get(key);
      if (before !== undefined && hasValue(before)) {
        count--;
        bytes -= entrySize(before);
      }
      if (value === undefined) continue;
      count++;
      bytes += entrySize({ key, value });
    }
    return { count, bytes };
  }

  /** Facts and kept removals, by version. */
  entries(): readonly LogEntry[] {
    this.#closeGaps();
    return this.#entries;
  }

  get(key: string): LogEntry | undefined {
    return this.#index === undefined ? this.#entries.find((entry) => entry.key === key) : this.#index.get(key);
  }

  /** Writes the next entry; its version must be above the present one. Returns the entry that it replaces. */
  put(entry: LogEntry, now: number): LogEntry | undefined {
    const before = this.get(entry.key);
    if (before !== undefined) this.#take(before);
    this.#entries.push(entry);
    this.#bytes += entrySize(entry);
    this.#version = entry.version;
    if (!hasValue(entry)) {
      this.#removalBytes += entrySize(entry);
      this.#removals ??= new Map();
      this.#removals.set(entry.version, now);
    }
    if (this.#index === undefined && this.#entries.length > INDEX_FROM) {
      this.#index = new Map(this.#entries.map((each) => [each.key, each]));
    }
    this.#index?.set(entry.key, entry);
    return before;
  }

  /** Drops the bytes of a fact where an object that never changes can stand for them. */
  back(key: string, decoded: object): void {
    const entry = this.get(key);
    if (entry === undefined) return;
    const backed = backedBy(entry, decoded);
    this.#entries[this.#search(entry.version)] = backed;
    this.#index?.set(key, backed);
  }

  /** Notes that everything up to `version` is known: what lay between was replaced by what is here. */
  reach(version: number): void {
    this.#version = Math.max(this.#version, version);
  }

  /** Notes that the log was built from one without the removals up to `version`. */
  raiseFloor(version: number): void {
    this.#floor = Math.max(this.#floor, version);
  }

  /** Drops removals that came before `moment`, and the earliest of more than `most`. */
  dropRemovals(moment: number, most: number): void {
    if (this.#removals === undefined) return;
    let surplus = this.#removals.size - most;
    for (const [version, since] of this.#removals) {
      if (since >= moment && surplus <= 0) break;
      surplus--;
      const entry = this.#entries[this.#search(version)];
      if (entry === undefined) continue;
      this.#take(entry);
      this.#floor = Math.max(this.#floor, version);
    }
    if (this.#removals.size === 0) this.#removals = undefined;
  }

  /** What follows `version`, as much as fits into `limit` bytes but one entry at least; undefined when nothing follows.
   *  Starts from 0 for whoever is behind a removal that is no longer kept, unless he began after it (`base`). */
  delta(version: number, base: number, limit: number): Delta | undefined {
    if (version >= this.#version) return undefined;
    const from = version < this.#floor && base < this.#floor ? 0 : version;
    const entries: LogEntry[] = [];
    let size = DELTA_OVERHEAD;
    let index = this.#search(from + 1);
    for (; index < this.#entries.length; index++) {
      const entry = this.#entries[index];
      if (entry === undefined) break;
      if (!this.#has(entry)) continue;
      size += entrySize(entry);
      if (size > limit && entries.length > 0) break;
      entries.push(entry);
    }
    const whole = index >= this.#entries.length;
    const to = whole ? this.#version : (entries.at(-1)?.version ?? this.#version);
    const { owner, generation } = this;
    return { owner, generation, from, to, latest: this.#version, floor: this.#floor, entries };
  }

  #take(entry: LogEntry): void {
    if (this.#index === undefined) this.#entries.splice(this.#search(entry.version), 1);
    else {
      this.#index.delete(entry.key);
      this.#gaps += 1;
      if (this.#gaps * KEPT_PER_GAP > this.#entries.length) this.#closeGaps();
    }
    if (this.#removals?.delete(entry.version)) this.#removalBytes -= entrySize(entry);
    this.#bytes -= entrySize(entry);
  }

  #has(entry: LogEntry): boolean {
    return this.#gaps === 0 || this.#index?.get(entry.key) === entry;
  }

  #closeGaps(): void {
    if (this.#gaps === 0) return;
    this.#entries = this.#entries.filter((entry) => this.#has(entry));
    this.#gaps = 0;
  }

  /** Index of the first entry with this version or a higher one. */
  #search(version: number): number {
    let low = 0;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#entries[middle]?.version ?? version) < version) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
