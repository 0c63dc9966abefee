import * as v from "valibot";
import type { RecordKind } from "../record.ts";

const text = v.pipe(v.string(), v.maxLength(4096));
const hashes = v.optional(v.pipe(v.array(v.pipe(v.string(), v.maxLength(64))), v.maxLength(64), v.readonly()));

/** The hashes by which `compose prepare` recognizes a project. */
export const PROJECT_HASHES = {
  /** One for each Compose file, as it was at the last `prepare`. */
  digests: hashes,
  /** One for each recently prepared version of the project. See containers/compose/fingerprint.ts. */
  fingerprints: hashes,
};

/** A node's use of a project name. `file` is the first Compose file. */
export const PROJECT_CLAIM = v.object({ project: text, file: text, ...PROJECT_HASHES });
export type ProjectClaim = v.InferOutput<typeof PROJECT_CLAIM>;

/** The claims in one node's Compose project records, for the time when the node cannot answer. Key: the node's ID. */
export const composeKind: RecordKind<{ readonly claims: readonly ProjectClaim[] }> = {
  name: "compose",
  schema: v.object({ claims: v.array(PROJECT_CLAIM) }),
};
