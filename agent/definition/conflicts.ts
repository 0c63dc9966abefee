import * as v from "valibot";
import { type ChangeSource, nodeName, requireSynced } from "../../cluster/change-support.ts";
import { listConflicts, OBJECT_TYPES } from "../../cluster/definition/changes/objects.ts";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { NetError } from "../../lib/error.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import { validateBody } from "../http/body.ts";
import type { ConflictEntry } from "./state.ts";

const text = v.pipe(v.string(), v.maxLength(512));
const acceptRequest = strictObject({
  type: v.picklist(OBJECT_TYPES),
  name: text,
  force: v.optional(v.boolean(), false),
});
const EXAMPLE = '{"type": "setting", "name": "log_level"}';
/** The latest time that a Date can represent. */
const MAX_TIME_MS = 8.64e15;

export function listConflictEntries(source: ChangeSource): ConflictEntry[] {
  return listConflicts(source.definition).map(({ subject, key, value, discarded }) => ({
    type: subject,
    name: key,
    value: value ?? null,
    discarded: discarded.map((change) => ({
      node: nodeName(source, change.node),
      at: new Date(Math.min(change.at, MAX_TIME_MS)).toISOString(),
      value: change.value ?? null,
    })),
  }));
}

/** Confirms the value that is in effect, which replaces the discarded changes. */
export async function acceptConflict(source: ChangeSource, body: unknown): Promise<{ readonly receipt: Receipt }> {
  const { type, name, force } = validateBody(acceptRequest, body, "resolve a conflict", EXAMPLE);
  const tried = `accept the current value of ${type} ${name}`;
  requireSynced(source, tried);
  const change = source.definition.changes.open({ tried, force });
  await change.admit();
  const conflict = listConflicts(source.definition).find(({ subject, key }) => subject === type && key === name);
  if (conflict === undefined)
    throw new NetError("not-found", { tried, reason: "it has no conflict", remedy: "see `dcos-net conflict ls`" });
  await change.store(conflict.subject, () => [name]);
  return { receipt: await change.confirm() };
}
