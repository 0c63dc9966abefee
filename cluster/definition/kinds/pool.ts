import * as v from "valibot";
import { LIMIT } from "../../../facts/limit.ts";
import type { RecordKind } from "../record.ts";

export interface StoredPool {
  /**
   * Unix time of the write in milliseconds, increased if necessary so that it exceeds the timestamp of the previous
   * write.
   */
  readonly at: number;
  /** The pool definition as JSON. Absent if the pool was deleted. */
  readonly document?: string;
  /** The IDs of the nodes that were selected for the pool. If absent, all eligible nodes serve the pool. */
  readonly nodes?: readonly string[];
}

/** A layer 7 pool definition. The key is the pool name. */
export const poolKind: RecordKind<StoredPool> = {
  name: "pool",
  schema: v.object({
    at: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
    document: v.exactOptional(v.pipe(v.string(), v.maxLength(LIMIT.document))),
    nodes: v.exactOptional(v.pipe(v.array(v.string()), v.maxLength(LIMIT.poolNodes))),
  }),
};
