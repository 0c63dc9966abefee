import * as v from "valibot";
import {
  type DefinitionRecord,
  type EncodedRecord,
  encodeRecord,
  hashText,
  mergeRecords,
  type RecordKind,
} from "./record.ts";

/** Records are grouped by the first byte of their ID, so that two nodes can locate their differences. */
export const BUCKET_COUNT = 256;

/** Read access to the cluster definition. Values that do not match the kind's schema are treated as absent. */
export interface DefinitionReader {
  get<T>(kind: RecordKind<T>, key: string): T | undefined;
  /** Returns the values by key, in key order. Returns the same object until a record of the kind changes. */
  list<T>(kind: RecordKind<T>): ReadonlyMap<string, T>;
  /** Returns a record with its metadata, even if the record is a tombstone. */
  record(kind: { readonly name: string }, key: string): DefinitionRecord | undefined;
  /** Returns the records of all kinds, including tombstones. */
  records(): DefinitionRecord[];
  /** Returns the records of one kind, including tombstones. Returns the same array until one of them changes. */
  recordsOf(kind: { readonly name: string }): readonly DefinitionRecord[];
}

interface Entry extends EncodedRecord {
  parsed?: v.SafeParseResult<v.GenericSchema>;
}

/** Holds the winning record of each key in memory. */
export class RecordSet implements DefinitionReader {
  readonly #byKind = new Map<string, Map<string, Entry>>();
  readonly #byId = new Map<string, Entry>();
  readonly #lists = new Map<string, ReadonlyMap<string, unknown>>();
  readonly #recordLists = new Map<string, readonly DefinitionRecord[]>();
  readonly #bucketDigests = new BigUint64Array(BUCKET_COUNT);
  readonly #unreadable = new Set<DefinitionRecord>();
  #digest: string | undefined;
  #bytes = 0;
  #maxVersion = 0;
  /** During {@link stage}, the entries that the staged records have replaced, by record ID. */
  #replaced: Map<string, Entry | undefined> | undefined;

  static from(records: readonly DefinitionRecord[]): RecordSet {
    const set = new RecordSet();
    for (const record of records) set.add(encodeRecord(record));
    return set;
  }

  get size(): number {
    return this.#byId.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get maxVersion(): number {
    return this.#maxVersion;
  }

  /** Two sets have the same digest if they hold the same records. */
  get digest(): string {
    this.#digest ??= hashText(this.bucketDigests().join());
    return this.#digest;
  }

  /** Records that were read and did not match their schema, usually because a newer release wrote them. */
  get unreadable(): ReadonlySet<DefinitionRecord> {
    return this.#unreadable;
  }

  get<T>(kind: RecordKind<T>, key: string): T | undefined {
    const entry = this.#byKind.get(kind.name)?.get(key);
    if (entry?.record.value === undefined) return undefined;
    entry.parsed ??= v.safeParse(kind.schema, entry.record.value, { abortEarly: true });
    if (entry.parsed.success) return entry.parsed.output as T;
    this.#unreadable.add(entry.record);
    return undefined;
  }

  list<T>(kind: RecordKind<T>): ReadonlyMap<string, T> {
    const cached = this.#lists.get(kind.name);
    if (cached !== undefined) return cached as ReadonlyMap<string, T>;
    const values = new Map<string, T>();
    for (const key of [...(this.#byKind.get(kind.name)?.keys() ?? [])].sort()) {
      const value = this.get(kind, key);
      if (value !== undefined) values.set(key, value);
    }
    this.#lists.set(kind.name, values);
    return values;
  }

  record(kind: { readonly name: string }, key: string): DefinitionRecord | undefined {
    return this.find(kind.name, key)?.record;
  }

  records(): DefinitionRecord[] {
    return this.entries().map(({ record }) => record);
  }

  recordsOf({ name }: { readonly name: string }): readonly DefinitionRecord[] {
    return this.#recordLists.getOrInsertComputed(name, () =>
      Array.from(this.#byKind.get(name)?.values() ?? [], ({ record }) => record),
    );
  }

  entries(): EncodedRecord[] {
    return [...this.#byId.values()];
  }

  find(kind: string, key: string): EncodedRecord | undefined {
    return this.#byKind.get(kind)?.get(key);
  }

  findById(id: string): EncodedRecord | undefined {
    return this.#byId.get(id);
  }

  bucketDigests(): string[] {
    return Array.from(this.#bucketDigests, (digest) => digest.toString(16));
  }

  /** Returns the ID and hash of each record in the given buckets. */
  hashesIn(buckets: readonly number[]): [string, string][] {
    const wanted = new Set(buckets);
    return this.entries()
      .filter(({ id }) => wanted.has(bucketOf(id)))
      .map(({ id, hash }) => [id, hash]);
  }

  /** Merges a record with the stored record of its key. Returns true if the set changed. */
  add(received: EncodedRecord): boolean {
    const previous = this.find(received.record.kind, received.record.key);
    const entry = previous === undefined ? received : mergeRecords(previous, received);
    if (entry === previous) return false;
    this.#replaced?.getOrInsert(entry.id, previous);
    if (previous !== undefined) this.#remove(previous);
    this.#insert(entry);
    this.#maxVersion = Math.max(this.#maxVersion, entry.record.version);
    return true;
  }

  get isStaging(): boolean {
    return this.#replaced !== undefined;
  }

  /**
   * Returns the records that `write` adds, and restores the previous ones. {@link maxVersion} stays raised, so that a
   * later write supersedes the staged records if they take effect after all.
   */
  stage(write: () => void): DefinitionRecord[] {
    const [replaced, lists] = [new Map<string, Entry | undefined>(), new Map(this.#lists)];
    this.#replaced = replaced;
    try {
      write();
      return [...replaced.keys()].flatMap((id) => this.#byId.get(id)?.record ?? []);
    } finally {
      this.#replaced = undefined;
      for (const [id, previous] of replaced) {
        const staged = this.#byId.get(id);
        if (staged !== undefined) this.#remove(staged);
        if (previous !== undefined) this.#insert(previous);
      }
      for (const [kind, list] of lists) this.#lists.set(kind, list);
    }
  }

  #insert(entry: Entry): void {
    const { kind, key } = entry.record;
    this.#byKind.getOrInsertComputed(kind, () => new Map()).set(key, entry);
    this.#byId.set(entry.id, entry);
    if (entry.parsed?.success === false) this.#unreadable.add(entry.record);
    this.#bytes += entry.bytes;
    this.#toggleDigest(entry);
    this.#lists.delete(kind);
    this.#recordLists.delete(kind);
  }

  #remove(entry: Entry): void {
    const { kind, key } = entry.record;
    this.#byKind.get(kind)?.delete(key);
    this.#byId.delete(entry.id);
    this.#unreadable.delete(entry.record);
    this.#bytes -= entry.bytes;
    this.#toggleDigest(entry);
    this.#lists.delete(kind);
    this.#recordLists.delete(kind);
  }

  #toggleDigest({ id, hash }: EncodedRecord): void {
    const bucket = bucketOf(id);
    this.#bucketDigests[bucket] = (this.#bucketDigests[bucket] ?? 0n) ^ BigInt(`0x${hash}`);
    this.#digest = undefined;
  }
}

function bucketOf(id: string): number {
  return Number.parseInt(id.slice(0, 2), 16);
}
