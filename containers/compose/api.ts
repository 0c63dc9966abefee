import * as v from "valibot";
import type { SelectedService } from "../../agent/contracts/selected-services.ts";
import type { NodeRef } from "../../cluster/change-support.ts";
import { PROJECT_HASHES } from "../../cluster/definition/kinds/compose.ts";
import { strictObject } from "../../lib/formats/schema.ts";

export const PROJECTS_PATH = "/v1/compose/projects";
export const MAX_PROJECTS = 256;
export const MAX_ITEMS = 1024;
/** The number of hexadecimal digits that are kept of a SHA-256 hash. */
export const DIGEST_LENGTH = 12;

const name = v.pipe(v.string(), v.regex(/^[\w.-]{1,255}$/, "must consist of letters, digits, '.', '_' and '-'"));
const text = v.pipe(v.string(), v.maxLength(4096));
const path = v.pipe(text, v.startsWith("/", "must be an absolute path"));
const listOf = <Item extends v.GenericSchema>(item: Item, max = MAX_ITEMS) =>
  v.pipe(v.array(item), v.maxLength(max), v.readonly());

const RECORD_FIELDS = {
  project: name,
  directory: path,
  /** The user's Compose files, in loading order. */
  files: listOf(path, 64),
  overrideFile: path,
  /** The options that select the project, and the other options of `prepare` except for the placement. */
  selection: listOf(text),
  options: listOf(text),
  /** The services that this node runs. Absent if the project has no placement on this node. */
  here: v.optional(listOf(name)),
  /** Set if `here` comes from the Compose file. Lists the services in `here` that the file ties to no host. */
  unpinned: v.optional(listOf(name)),
  /** All services of the project when it was prepared. */
  defined: v.optional(listOf(name)),
  /** Docker's names of the networks that are meant to stay on each host. */
  localNetworks: listOf(text),
};

/** What `compose prepare` has done on one node. */
export const PROJECT_RECORD = v.object({ ...RECORD_FIELDS, ...PROJECT_HASHES });
export type ProjectRecord = v.InferOutput<typeof PROJECT_RECORD>;

const CANDIDATE = v.object({
  project: name,
  files: RECORD_FIELDS.files,
  defined: RECORD_FIELDS.defined,
  digests: PROJECT_HASHES.digests,
  fingerprint: v.optional(v.pipe(v.string(), v.maxLength(64))),
});
/** A project that is about to be recorded. */
export type Candidate = v.InferOutput<typeof CANDIDATE>;

/** `record` and `check` fail if another project has the name. `check` changes nothing. */
export const PROJECT_CHANGE = v.variant("action", [
  strictObject({ action: v.literal("record"), ...RECORD_FIELDS, ...CANDIDATE.entries, force: v.optional(v.boolean()) }),
  strictObject({ action: v.literal("check"), ...CANDIDATE.entries }),
  strictObject({ action: v.literal("forget"), project: name }),
]);
export type ProjectChange = v.InferOutput<typeof PROJECT_CHANGE>;

const CONTAINER_STATE = v.object({
  service: text,
  name: text,
  /** `stopped` means by request. A container that Docker could not start is `created`, and has an `exitCode`. */
  state: v.picklist(["created", "running", "restarting", "exited", "stopped"]),
  /** Absent unless the container is running and has a health check. */
  health: v.optional(v.picklist(["starting", "healthy", "unhealthy"])),
  exitCode: v.optional(v.number()),
  /** Set if the node's Compose files or environment file have changed since the container started. */
  isOutdated: v.optional(v.boolean()),
});
export type ContainerState = v.InferOutput<typeof CONTAINER_STATE>;

/** One project as one node has it. */
export const PROJECT_STATE = v.object({
  project: text,
  /** Absent if the node runs containers of the project, but has no record of `prepare`. */
  directory: v.optional(text),
  here: v.optional(listOf(text)),
  unpinned: v.optional(listOf(text)),
  defined: v.optional(listOf(text)),
  /** The numbers of running containers. */
  services: listOf(v.object({ name: text, running: v.number() })),
  containers: listOf(CONTAINER_STATE),
  /** The dependencies on other hosts for which a service is waiting. Absent if there are none. */
  waits: v.optional(listOf(v.object({ service: text, dependency: text }))),
  /** `digest` is absent if the file cannot be read. */
  files: listOf(v.object({ path: text, digest: v.optional(text) })),
});
export type ProjectState = v.InferOutput<typeof PROJECT_STATE>;

/** The response of `GET /v1/compose/projects`. */
export interface ProjectsReport {
  readonly nodes: readonly (NodeRef & { readonly self: boolean; readonly projects: readonly ProjectState[] })[];
  /** The nodes that did not report their projects. */
  readonly unknown: readonly (NodeRef & { readonly cause: string })[];
  /** The services that enforced policies select by name. Absent if there are none. */
  readonly selected?: readonly SelectedService[];
}
