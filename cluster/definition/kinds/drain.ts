import * as v from "valibot";
import type { DrainBody } from "../../../facts/drain.ts";
import { LIMIT } from "../../../facts/limit.ts";
import type { RecordKind } from "../record.ts";

/**
 * The drains that were requested on one node. Key: that node's ID. One record for each drain would leave a permanent
 * tombstone for every task that was ever drained.
 */
export const drainKind: RecordKind<{ readonly drains: readonly DrainBody[] }> = {
  name: "drain",
  schema: v.object({
    drains: v.array(
      v.object({
        target: v.picklist(["node", "task"]),
        id: v.pipe(v.string(), v.nonEmpty(), v.maxLength(LIMIT.key)),
        since: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
        service: v.exactOptional(v.pipe(v.string(), v.nonEmpty(), v.maxLength(LIMIT.text))),
      }),
    ),
  }),
};
