import * as v from "valibot";
import type { RecordKind } from "../record.ts";

export const POLICY_NAME = /^[a-z0-9](?:[a-z0-9._-]{0,61}[a-z0-9])?$/;

export const MAX_POLICY_BYTES = 65_536;

export interface StoredPolicies {
  /** Unix time of the write in milliseconds, increased if necessary so that it exceeds every earlier write. */
  readonly at: number;
  /** The policies as JSON, compressed with gzip and encoded in base64. See policy/agent/policy-store.ts. */
  readonly entries: string;
}

/** All network policies, as they were after a node's last change. The key is the ID of that node. */
export const policyKind: RecordKind<StoredPolicies> = {
  name: "policies",
  schema: v.object({ at: v.pipe(v.number(), v.safeInteger(), v.minValue(0)), entries: v.string() }),
  rank: ({ at }) => [at],
};
