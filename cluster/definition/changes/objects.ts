import { asRecord } from "../../../lib/formats/object.ts";
import { bindingKind } from "../kinds/binding.ts";
import { drainKind } from "../kinds/drain.ts";
import { encryptionKind } from "../kinds/encryption.ts";
import { overlayKind } from "../kinds/overlay.ts";
import { policyKind } from "../kinds/policy.ts";
import { poolKind } from "../kinds/pool.ts";
import { settingKind } from "../kinds/setting.ts";
import { hideRawText } from "../pool-raw-text.ts";
import { type Change, isCovered, listChanges } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";

/** The types of objects that operators change. Each object is one record, which carries its own version vector. */
export const OBJECT_KINDS = {
  binding: bindingKind,
  drain: drainKind,
  encryption: encryptionKind,
  network: overlayKind,
  policy: policyKind,
  pool: poolKind,
  setting: settingKind,
} as const;
export type ObjectType = keyof typeof OBJECT_KINDS;
export const OBJECT_TYPES = Object.keys(OBJECT_KINDS) as ObjectType[];

/** The field that a conflict shows, unless it shows the whole value. */
const SHOWN_FIELDS: Partial<Record<ObjectType, string>> = {
  binding: "frameworks",
  drain: "drains",
  network: "spec",
  pool: "document",
  setting: "value",
};

/** An object with a confirmed change that is neither in effect nor replaced by a change that knew of it. */
export interface Conflict {
  readonly subject: ObjectType;
  readonly key: string;
  /** The text of the value in effect. Absent if the object does not exist. */
  readonly value?: string | undefined;
  /** `node` is a node's ID, and `at` is its Unix time in milliseconds. */
  readonly discarded: readonly { readonly node: string; readonly at: number; readonly value?: string | undefined }[];
}

/** Returns the keys of the objects whose last changes were concurrent. */
export function listContested(definition: DefinitionReader, type: ObjectType): string[] {
  const records = definition.recordsOf(OBJECT_KINDS[type]);
  return records.flatMap(({ key, changes = [] }) => (changes.length > 1 ? key : [])).sort();
}

export function listConflicts(definition: DefinitionReader): Conflict[] {
  return OBJECT_TYPES.flatMap((type) =>
    listContested(definition, type).flatMap((key) => {
      const record = definition.record(OBJECT_KINDS[type], key);
      const open = listChanges(record);
      const lost = open.filter(({ value }) => !isSameObject(type, value, record?.value));
      // If even the latest change is not in effect, a restore has replaced the object since.
      if (lost.length === 0 || lost[0] === open[0]) return [];
      const discarded = lost.map(({ author, at, value }) => ({ node: author, at, value: formatObject(type, value) }));
      return { subject: type, key, value: formatObject(type, record?.value), discarded };
    }),
  );
}

/** Returns true if the change is not in effect, although no later change knew of it. */
export function isDiscarded(definition: DefinitionReader, type: ObjectType, key: string, change: Change): boolean {
  const record = definition.record(OBJECT_KINDS[type], key);
  const isReplaced = record?.changes?.some((other) => isCovered(change, [other]) && !isCovered(other, [change]));
  return !isReplaced && !isSameObject(type, record?.value, change.value);
}

/** Compares two values, except for the time at which a pool was written. */
export function isSameObject(type: ObjectType, ...values: [unknown, unknown]): boolean {
  const [a, b] = values.map((value) => (type === "pool" ? { ...asRecord(value), at: 0 } : (value ?? null)));
  return Bun.deepEquals(a, b);
}

/** Returns the text of a value without any credentials, or undefined if the value stands for a removal. */
function formatObject(type: ObjectType, value: unknown): string | undefined {
  const field = SHOWN_FIELDS[type];
  const shown = field === undefined ? (value ?? undefined) : asRecord(value)[field];
  if (type === "pool") return typeof shown === "string" ? hideRawText(shown) : undefined;
  return type === "policy" && typeof shown === "string" ? shown : JSON.stringify(shown);
}
