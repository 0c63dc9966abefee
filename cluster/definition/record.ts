import * as v from "valibot";

export const MAX_RECORD_BYTES = 256 * 1024;

/** Describes one kind of record. Nodes also store and forward kinds that they do not know. */
export interface RecordKind<T> {
  readonly name: string;
  /** Values are plain JSON. They reach every node and every backup, so they must not contain secrets. */
  readonly schema: v.GenericSchema<unknown, T>;
  /** Overrides "last writer wins": a record with a higher rank wins regardless of its version. */
  readonly rank?: (value: T) => readonly number[];
}

export interface DefinitionRecord {
  readonly kind: string;
  readonly key: string;
  /** Stored in the record, so that a node that does not know the kind still selects the same winner. */
  readonly rank: readonly number[];
  /** Lamport timestamp: higher than every version that the author had seen. Defaults have version 0. */
  readonly version: number;
  /** ID of the node that wrote the record. */
  readonly author: string;
  /** Absent in a tombstone. */
  readonly value?: unknown;
}

export const recordSchema: v.GenericSchema<unknown, DefinitionRecord> = v.pipe(
  v.object({
    kind: v.pipe(v.string(), v.regex(/^[a-z][a-zA-Z0-9._-]{0,62}$/)),
    key: v.pipe(v.string(), v.maxLength(512)),
    rank: v.pipe(v.array(v.pipe(v.number(), v.finite())), v.maxLength(8)),
    version: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
    author: v.pipe(v.string(), v.maxLength(256)),
    value: v.optional(v.unknown()),
  }),
  v.check(
    (record) => Buffer.byteLength(serializeRecord(record)) <= MAX_RECORD_BYTES,
    `the record is larger than ${MAX_RECORD_BYTES / 1024} KiB`,
  ),
);

/** Returns a record that every node derives identically, and that loses to any write of the same rank. */
export function anonymousRecord<T>(kind: RecordKind<T>, key: string, value: T): DefinitionRecord {
  return { kind: kind.name, key, rank: kind.rank?.(value) ?? [], version: 0, author: "", value };
}

/** A record with its serialized form, which is computed only once. */
export interface EncodedRecord {
  readonly record: DefinitionRecord;
  readonly json: string;
  readonly bytes: number;
  /** Hash of the kind and key, which all versions of a record share. */
  readonly id: string;
  /** Hash of the whole record. */
  readonly hash: string;
}

export function encodeRecord(record: DefinitionRecord): EncodedRecord {
  const json = serializeRecord(record);
  const id = hashText(JSON.stringify([record.kind, record.key]));
  return { record, json, bytes: Buffer.byteLength(json), id, hash: hashText(json) };
}

function serializeRecord({ kind, key, rank, version, author, value }: DefinitionRecord): string {
  return JSON.stringify({ kind, key, rank, version, author, value });
}

/** Returns the first 64 bits of the SHA-256 hash in hexadecimal. */
export function hashText(text: string): string {
  return Bun.CryptoHasher.hash("sha256", text, "hex").slice(0, 16);
}

/** Compares ranks lexicographically. A missing element counts as 0. */
export function compareRanks(a: readonly number[], b: readonly number[]): number {
  for (let index = 0; index < Math.max(a.length, b.length); index += 1) {
    const difference = (a[index] ?? 0) - (b[index] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

/** A total order on the records of one key, which makes the merge independent of the delivery order. */
export function supersedes(a: EncodedRecord, b: EncodedRecord): boolean {
  const order = compareRanks(a.record.rank, b.record.rank) || a.record.version - b.record.version;
  // Comparing the JSON text breaks ties by author and then by value. The value matters because an author can reuse a
  // version after a power failure.
  return order === 0 ? a.json > b.json : order > 0;
}
