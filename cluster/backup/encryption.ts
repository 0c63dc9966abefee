import * as v from "valibot";
import { ENCRYPTION_KEY, ENCRYPTION_MODES, encryptionKind, encryptionSchema } from "../definition/kinds/encryption.ts";
import type { DefinitionRecord } from "../definition/record.ts";
import type { DefinitionReader } from "../definition/record-set.ts";

/** Omits a saved mode that would weaken the running encryption or move it to another port. */
export function omitWeakerEncryption(records: readonly DefinitionRecord[], definition: DefinitionReader) {
  const kept = records.filter((record) => !disturbsEncryption(record, definition));
  const reason = "a restore does not weaken encryption or change its port";
  return { kept, skipped: kept.length < records.length ? [{ object: "encryption mode", reason }] : [] };
}

function disturbsEncryption({ kind, value }: DefinitionRecord, definition: DefinitionReader): boolean {
  const current = definition.get(encryptionKind, ENCRYPTION_KEY);
  if (kind !== encryptionKind.name || current === undefined || current.mode === "off") return false;
  if (!v.is(encryptionSchema, value)) return true;
  return value.port !== current.port || ENCRYPTION_MODES.indexOf(value.mode) < ENCRYPTION_MODES.indexOf(current.mode);
}

/** Returns true if the records of a restore set the mode `required`. */
export function setsRequiredEncryption(records: readonly DefinitionRecord[]): boolean {
  return records.some(
    ({ kind, value }) => kind === encryptionKind.name && v.is(encryptionSchema, value) && value.mode === "required",
  );
}
