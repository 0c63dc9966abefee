import * as v from "valibot";
import { compareText } from "../../lib/text/compare.ts";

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
  /**
   * The operators' changes that no later change has replaced, the latest first. If there are several, they were
   * concurrent. Absent if no operator has changed the record.
   */
  readonly changes?: readonly Change[];
}

/** An operator's change to one record. */
export interface Change {
  /** ID of the node that made the change. */
  readonly author: string;
  /** The author's clock, as Unix time in milliseconds. It orders only concurrent changes. */
  readonly at: number;
  /** Version vector: the number of changes that each node had made to the record, including this one. */
  readonly seen: Readonly<Record<string, number>>;
  /** Null for a removal. A record stores this field only if it differs from the record's own value. */
  readonly value?: unknown;
}

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const nodeId = v.pipe(v.string(), v.maxLength(256));

export const changeSchema = v.object({
  author: nodeId,
  at: count,
  seen: v.record(nodeId, count),
  value: v.optional(v.unknown()),
});

export const recordSchema: v.GenericSchema<unknown, DefinitionRecord> = v.pipe(
  v.object({
    kind: v.pipe(v.string(), v.regex(/^[a-z][a-zA-Z0-9._-]{0,62}$/)),
    key: v.pipe(v.string(), v.maxLength(512)),
    rank: v.pipe(v.array(v.pipe(v.number(), v.finite())), v.maxLength(8)),
    version: count,
    author: nodeId,
    value: v.optional(v.unknown()),
    changes: v.exactOptional(v.array(changeSchema)),
  }),
  // Concurrent changes do not count, because a merge must always give a valid record.
  v.check(
    (record) => Buffer.byteLength(serializeRecord(withChanges(record, []))) <= MAX_RECORD_BYTES,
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

function serializeRecord({ kind, key, rank, version, author, value, changes }: DefinitionRecord): string {
  return JSON.stringify({ kind, key, rank, version, author, value, changes });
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

/** A total order on the records of one key. */
export function supersedes(a: EncodedRecord, b: EncodedRecord): boolean {
  const order = compareRanks(a.record.rank, b.record.rank) || a.record.version - b.record.version;
  // Comparing the JSON text breaks ties by author and then by value. The value matters because an author can reuse a
  // version after a power failure.
  return order === 0 ? a.json > b.json : order > 0;
}

/**
 * Combines two versions of a record, and returns `stored` itself if `received` adds nothing. The superseding version
 * wins if it knows all changes of the other. Otherwise, the latest open change wins, in a version above both.
 */
export function mergeRecords(stored: EncodedRecord, received: EncodedRecord): EncodedRecord {
  const [upper, lower] = supersedes(received, stored) ? [received, stored] : [stored, received];
  const unseen = listChanges(lower.record).filter((change) => !isCovered(change, upper.record.changes));
  if (unseen.length === 0) return upper;
  const open = sortChanges([...unseen, ...listChanges(upper.record).filter((change) => !isCovered(change, unseen))]);
  const [{ author, value }] = open as [Change];
  // The lead grows with each change, so the result also exceeds what other nodes have derived from fewer changes.
  const version = upper.record.version + countChanges(open);
  return encodeRecord(withChanges({ ...upper.record, version, author, value: value ?? undefined }, open));
}

/** Returns a record's open changes, each with its value. */
export function listChanges(record: DefinitionRecord | undefined): Change[] {
  const own = record?.value ?? null;
  return record?.changes?.map(({ value = own, ...change }) => ({ ...change, value })) ?? [];
}

/** The inverse of {@link listChanges}. */
export function withChanges({ changes: _, ...record }: DefinitionRecord, open: readonly Change[]): DefinitionRecord {
  const changes = open.map(({ author, at, seen, value }) =>
    Bun.deepEquals(value, record.value ?? null) ? { author, at, seen } : { author, at, seen, value },
  );
  return changes.length === 0 ? record : { ...record, changes };
}

/** Returns true if one of `others` is the same change, or has knowingly replaced it. */
export function isCovered({ seen }: Change, others: readonly Change[] = []): boolean {
  return others.some((other) => Object.entries(seen).every(([node, count]) => (other.seen[node] ?? 0) >= count));
}

/** Puts the latest change first. */
export function sortChanges<T extends Change>(changes: readonly T[]): T[] {
  return changes.toSorted((a, b) => b.at - a.at || compareText(a.author, b.author));
}

/** Returns the number of each node's changes that any of `changes` has seen. */
export function mergeSeen(changes: readonly Change[]): Map<string, number> {
  const merged = new Map<string, number>();
  for (const [node, count] of changes.flatMap(({ seen }) => Object.entries(seen)))
    merged.set(node, Math.max(count, merged.get(node) ?? 0));
  return merged;
}

/** Counts `changes` and all changes that they have replaced. */
export function countChanges(changes: readonly Change[]): number {
  return mergeSeen(changes)
    .values()
    .reduce((sum, count) => sum + count, 0);
}
