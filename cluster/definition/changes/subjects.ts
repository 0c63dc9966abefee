import { hideRawText } from "../pool-raw-text.ts";
import { memoWeak } from "../../../lib/collections/memo.ts";
import { readString } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import { bindingKind } from "../kinds/binding.ts";
import type { Change } from "../kinds/change.ts";
import { drainKind } from "../kinds/drain.ts";
import { encryptionKind } from "../kinds/encryption.ts";
import { overlayKind } from "../kinds/overlay.ts";
import { policyKind, type StoredPolicies } from "../kinds/policy.ts";
import { poolKind } from "../kinds/pool.ts";
import { settingKind } from "../kinds/setting.ts";
import { decodeRecord, encodeEntries, mergeEntries } from "../policy-documents.ts";
import { anonymousRecord, type DefinitionRecord } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";

/** An object's value, and its position in the order by which every node merges the object's records. */
export type Stored = Pick<Change, "rank" | "version" | "value">;

/** One type of object that operators change. */
export interface Subject {
  read(definition: DefinitionReader, key: string): Stored;
  /** Returns a record that gives the object this value and position. */
  toRecord(key: string, stored: Stored): DefinitionRecord;
  /** Returns the text of a value without any credentials, or undefined if the value stands for a removal. */
  format(value: unknown): string | undefined;
}

/** For objects that have one record each, which is ordered by its own rank and version. */
function defineRecordSubject(kind: { readonly name: string }, select: (value: unknown) => unknown): Subject {
  return {
    read(definition, key) {
      const { rank = [], version = 0, value } = definition.record(kind, key) ?? {};
      return { rank: [...rank], version, value };
    },
    toRecord: (key, { rank, version, value }) => ({ kind: kind.name, key, rank, version, author: "", value }),
    format: (value) => JSON.stringify(select(value)),
  };
}

const indexPolicies = memoWeak((records: ReadonlyMap<string, StoredPolicies>) =>
  mergeEntries([...records].flatMap(([key, value]) => decodeRecord(key, value).entries)),
);

const policy: Subject = {
  read(definition, name) {
    const { at = 0, document } = indexPolicies(definition.list(policyKind)).get(name) ?? {};
    return { rank: [], version: at, value: document };
  },
  // Readers merge the policies of all records by name, whether or not a record's key is the ID of a node.
  toRecord(name, { version: at, value }) {
    const entries = encodeEntries(JSON.stringify([{ name, at, document: value }]));
    return anonymousRecord(policyKind, `policy/${name}`, { at, entries });
  },
  format: (value) => (typeof value === "string" ? value : undefined),
};

const pool: Subject = {
  read(definition, name) {
    const { at, ...value } = definition.get(poolKind, name) ?? { at: 0 };
    return { rank: [], version: at, value: value.document === undefined ? undefined : value };
  },
  toRecord: (name, { version: at, value }) => anonymousRecord(poolKind, name, { ...asRecord(value), at }),
  format(value) {
    const document = readString(value, "document");
    return document && hideRawText(document);
  },
};

export const SUBJECTS = {
  binding: defineRecordSubject(bindingKind, (value) => asRecord(value)["frameworks"]),
  drain: defineRecordSubject(drainKind, (value) => asRecord(value)["drains"]),
  encryption: defineRecordSubject(encryptionKind, (value) => value),
  network: defineRecordSubject(overlayKind, (value) => asRecord(value)["spec"]),
  policy,
  pool,
  setting: defineRecordSubject(settingKind, (value) => asRecord(value)["value"]),
} as const satisfies Readonly<Record<string, Subject>>;

export type SubjectName = keyof typeof SUBJECTS;

/** Returns false for a subject of a newer release. */
export function isSubjectName(name: string): name is SubjectName {
  return Object.hasOwn(SUBJECTS, name);
}
