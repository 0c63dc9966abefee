import * as v from "valibot";
import type { RecordKind } from "../record.ts";

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const changeSchema = v.object({
  /** The type of the changed object, such as `policy`. See ../changes/subjects.ts. */
  subject: v.string(),
  key: v.string(),
  /** The ID of the node that made the change. */
  author: v.string(),
  /** The author's clock, as Unix time in milliseconds. It orders only concurrent changes. */
  at: count,
  /** The number of changes that each node had made to the object, including this one. It replaces all the others. */
  seen: v.record(v.string(), count),
  /** The position of the change in the order of the object's own records. */
  rank: v.pipe(v.array(v.pipe(v.number(), v.finite())), v.maxLength(8)),
  version: count,
  /** Absent if the object was removed. */
  value: v.optional(v.unknown()),
});
export type Change = v.InferOutput<typeof changeSchema>;

/** An operator's latest change to one object through one node. The change that replaces it deletes the record. */
export const changeKind: RecordKind<Change> = {
  name: "change",
  schema: changeSchema,
  rank: ({ author, seen }) => [seen[author] ?? 0],
};
