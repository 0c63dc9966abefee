import { gunzipSync, gzipSync } from "node:zlib";
import * as v from "valibot";
import { MAX_POLICY_BYTES, POLICY_NAME, policyKind, type StoredPolicies } from "./kinds/policy.ts";
import type { DefinitionReader } from "./record-set.ts";

export const MAX_DECODED_BYTES = 4 * 1024 * 1024;

const entriesSchema = v.array(
  v.object({
    name: v.pipe(v.string(), v.regex(POLICY_NAME)),
    at: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
    /** JSON text. Absent if the policy was removed. */
    document: v.exactOptional(v.pipe(v.string(), v.maxLength(MAX_POLICY_BYTES))),
  }),
);

export type Entry = v.InferOutput<typeof entriesSchema>[number];

export interface DecodedRecord {
  readonly value: StoredPolicies | undefined;
  readonly entries: readonly Entry[];
  readonly problem?: string;
}

/** Returns the name and JSON text of each policy in `saved` that `current` has changed or removed. */
export function listSupersededPolicies(saved: DefinitionReader, current: DefinitionReader): [string, string][] {
  const latest = readPolicyDocuments(current);
  return [...readPolicyDocuments(saved)].filter(([name, document]) => document !== latest.get(name));
}

/** Returns the JSON text of each stored policy by name. */
export function readPolicyDocuments(definition: DefinitionReader): Map<string, string> {
  const entries = [...definition.list(policyKind)].flatMap(([key, value]) => decodeRecord(key, value).entries);
  return new Map(
    [...mergeEntries(entries)].flatMap(([name, { document }]) => (document === undefined ? [] : [[name, document]])),
  );
}

/** Converts a JSON array of entries to the form that a record has. */
export function encodeEntries(json: string): string {
  return gzipSync(json).toString("base64");
}

/** If a record becomes unreadable, its previous entries stay in effect, because losing them would open tasks. */
export function decodeRecord(key: string, value: StoredPolicies | undefined, previous?: DecodedRecord): DecodedRecord {
  if (previous !== undefined && previous.value === value) return previous;
  try {
    const json = gunzipSync(Buffer.from(value?.entries ?? "", "base64"), { maxOutputLength: MAX_DECODED_BYTES });
    return { value, entries: v.parse(entriesSchema, JSON.parse(json.toString())) };
  } catch {
    const problem = `this release cannot read the policies that node ${key} stored`;
    return { value, entries: previous?.entries ?? [], problem };
  }
}

/** Returns the latest entry of each policy, sorted by name. */
export function mergeEntries(entries: readonly Entry[]): Map<string, Entry> {
  const latest = new Map<string, Entry>();
  for (const entry of entries) {
    const known = latest.get(entry.name);
    const order = known === undefined ? 1 : entry.at - known.at;
    if (order > 0 || (order === 0 && (entry.document ?? "") > (known?.document ?? ""))) latest.set(entry.name, entry);
  }
  return new Map([...latest].sort(([a], [b]) => (a < b ? -1 : 1)));
}
