import { gunzipSync } from "node:zlib";
import * as v from "valibot";
import { isSameObject, OBJECT_KINDS, OBJECT_TYPES, type ObjectType } from "../../cluster/definition/changes/objects.ts";
import {
  changeSchema,
  compareRanks,
  type DefinitionRecord,
  encodeRecord,
  isCovered,
  listChanges,
  mergeRecords,
  withChanges,
} from "../../cluster/definition/record.ts";
import { type DefinitionReader, RecordSet } from "../../cluster/definition/record-set.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { tryOr } from "../../lib/error.ts";
import { asRecord } from "../../lib/formats/object.ts";

// Up to release 0.5.0, a version vector was in a separate `change` record, with a second copy of the value. A policy
// was an entry in a compressed `policies` record. The time of the write ordered policies and pools, and that time
// becomes their version. These forms occur in definition files, backups and engines.

export const CHANGE = "change";
export const POLICIES = "policies";
export const MAX_POLICIES_BYTES = 4 * 1024 * 1024;

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const entriesSchema = v.array(v.object({ name: v.string(), at: count, document: v.optional(v.string()) }));
export type PolicyEntry = v.InferOutput<typeof entriesSchema>[number];

/** `rank` and `version` are those of the value. */
const oldChangeSchema = v.object({
  ...changeSchema.entries,
  subject: v.picklist(OBJECT_TYPES),
  key: v.string(),
  rank: v.array(v.number()),
  version: count,
});
export type OldChange = v.InferOutput<typeof oldChangeSchema>;

/**
 * Converts records to the current format, and leaves current records alone. An object's value and its change can arrive
 * separately, so the result builds on the `known` records into which it will be merged.
 */
export function upgradeRecords(
  records: readonly DefinitionRecord[],
  known?: DefinitionReader,
): readonly DefinitionRecord[] {
  if (known === undefined && !records.some(isOld)) return records;
  const { converted = [], kept = [] } = Object.groupBy(records, (record) =>
    isOld(record) || (findType(record) !== undefined && record.changes === undefined) ? "converted" : "kept",
  );
  const values = readValues(converted);
  const result = new RecordSet();
  const find = ({ kind, key }: DefinitionRecord) =>
    result.find(kind, key)?.record ?? known?.record({ name: kind }, key);
  const add = (record: DefinitionRecord): void => {
    const [before, entry] = [find(record), encodeRecord(record)];
    result.add(before === undefined ? entry : mergeRecords(encodeRecord(before), entry));
  };
  // A change has a higher version than those that it replaces.
  for (const change of readChanges(converted).sort((a, b) => b.version - a.version)) {
    const record = fromChange(change);
    // The policies of one change must take effect together, so the change waits for its `policies` record.
    if (change.subject === "policy" && change.version > (values.find(record.kind, record.key)?.record.version ?? 0))
      continue;
    if (!isCovered(change, find(record)?.changes)) add(record);
  }
  for (const record of values.records()) {
    const before = find(record);
    if (before === undefined || adds(record, before)) add(withChanges(record, listChanges(before)));
  }
  return [...kept, ...result.records()];
}

export function findType({ kind }: DefinitionRecord): ObjectType | undefined {
  return OBJECT_TYPES.find((type) => OBJECT_KINDS[type].name === kind);
}

/** Returns the objects' records without their changes. */
export function readValues(records: readonly DefinitionRecord[]): RecordSet {
  return RecordSet.from(
    records.flatMap((record) => {
      if (record.kind === POLICIES) return readPolicies(record);
      if (record.kind === CHANGE) return [];
      return isOld(record) ? { ...record, rank: [], version: record.rank[0] ?? 0 } : record;
    }),
  );
}

export function readChanges(records: readonly DefinitionRecord[]): OldChange[] {
  return records.flatMap(({ kind, value }) => (kind === CHANGE && v.is(oldChangeSchema, value) ? value : []));
}

function isOld({ kind, rank }: DefinitionRecord): boolean {
  return kind === CHANGE || kind === POLICIES || (kind === OBJECT_KINDS.pool.name && rank.length > 0);
}

function adds(record: DefinitionRecord, before: DefinitionRecord): boolean {
  const order = compareRanks(record.rank, before.rank) || record.version - before.version;
  return order > 0 || (order === 0 && !isSameObject(findType(record) as ObjectType, record.value, before.value));
}

function fromChange({ subject, key, author, at, seen, rank, version, value: content }: OldChange): DefinitionRecord {
  const value = subject === "pool" ? { at: version, ...asRecord(content) } : content;
  return { kind: OBJECT_KINDS[subject].name, key, rank, version, author, value, changes: [{ author, at, seen }] };
}

/** A damaged record becomes an unreadable policy, which `status` reports. */
const readPolicies = memoWeak((record: DefinitionRecord): DefinitionRecord[] => {
  const kind = OBJECT_KINDS.policy.name;
  if (record.value === undefined) return [];
  const decode = () => {
    const compressed = Buffer.from(String(asRecord(record.value)["entries"]), "base64");
    return v.parse(
      entriesSchema,
      JSON.parse(gunzipSync(compressed, { maxOutputLength: MAX_POLICIES_BYTES }).toString()),
    );
  };
  const entries = tryOr(decode, undefined);
  if (entries === undefined) return [{ ...record, kind, rank: [], value: asRecord(record.value) }];
  return entries.map(({ name, at, document }) => ({
    kind,
    key: name,
    rank: [],
    version: at,
    author: "",
    value: document,
  }));
});
