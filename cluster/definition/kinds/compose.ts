import * as v from "valibot";
import type { RecordKind } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";
import { contactKind } from "./contact.ts";

/** The file in the state directory that has a node's own project records. */
export const PROJECTS_FILE = "compose-projects.json";

const text = v.pipe(v.string(), v.maxLength(4096));
const hashes = v.optional(v.pipe(v.array(v.pipe(v.string(), v.maxLength(64))), v.maxLength(64), v.readonly()));

/** The hashes by which `compose prepare` recognizes a project. */
export const PROJECT_HASHES = {
  /** One for each Compose file, as it was at the last `prepare`. */
  digests: hashes,
  /** One for each recently prepared version of the project. See containers/compose/fingerprint.ts. */
  fingerprints: hashes,
};

/** A node's use of a project name. */
export const PROJECT_CLAIM = v.object({
  project: text,
  /** The first Compose file. */
  file: text,
  ...PROJECT_HASHES,
  /** When the project was first prepared on any node, as Unix time in milliseconds. Only the definition has it. */
  since: v.optional(v.number()),
});
export type ProjectClaim = v.InferOutput<typeof PROJECT_CLAIM>;

/** The claims in one node's Compose project records, for the time when the node cannot answer. Key: the node's ID. */
export const composeKind: RecordKind<{ readonly claims: readonly ProjectClaim[] }> = {
  name: "compose",
  schema: v.object({ claims: v.array(PROJECT_CLAIM) }),
};

/** Lists all claims with their nodes' IDs, except those of the nodes that have left or were forgotten. */
export function listProjectHolders(
  definition: Pick<DefinitionReader, "list">,
): (ProjectClaim & { readonly node: string })[] {
  const members = definition.list(contactKind);
  return [...definition.list(composeKind)].flatMap(([node, { claims }]) =>
    members.has(node) ? claims.map((claim) => ({ ...claim, node })) : [],
  );
}
