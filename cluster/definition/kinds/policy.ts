import * as v from "valibot";
import type { RecordKind } from "../record.ts";

export const POLICY_NAME = /^[a-z0-9](?:[a-z0-9._-]{0,61}[a-z0-9])?$/;

export const MAX_POLICY_BYTES = 65_536;

/** A network policy as JSON text. Key: its name. These records always travel together; see ../exchange.ts. */
export const policyKind: RecordKind<string> = {
  name: "policy",
  schema: v.pipe(v.string(), v.maxLength(MAX_POLICY_BYTES)),
};
