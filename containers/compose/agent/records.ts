import * as v from "valibot";
import { PROJECTS_FILE } from "../../../cluster/definition/kinds/compose.ts";
import { NetError } from "../../../lib/error.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { StateFile } from "../../../lib/storage/state-file.ts";
import { quoteWord } from "../../../lib/text/shell.ts";
import { MAX_PROJECTS, PROJECT_RECORD, type ProjectChange, type ProjectRecord } from "../api.ts";

const SCHEMA = v.object({ version: v.literal(1), projects: v.array(PROJECT_RECORD) });
/** A host can join with one of these versions, because an edit reaches the hosts one by one. */
const MAX_FINGERPRINTS = 8;

type RecordChange = Exclude<ProjectChange, { readonly action: "check" }>;

/** The projects that were prepared on this node. */
export class ProjectRecords {
  readonly #file: StateFile<v.InferOutput<typeof SCHEMA>>;
  #current: readonly ProjectRecord[];
  #writing: Promise<unknown> = Promise.resolve();

  /** A damaged file counts as empty. `prepare` then asks for the placement again, instead of dropping it. */
  constructor(files: Files, stateDir: string, onDamage: (problem: string) => void = () => {}) {
    this.#file = new StateFile(files, `${stateDir}/${PROJECTS_FILE}`, { schema: SCHEMA });
    this.#current = this.#file.tryRead((problem) => void onDamage(problem))?.projects ?? [];
  }

  /** Returns the same array until the records change. */
  list(): readonly ProjectRecord[] {
    return this.#current;
  }

  /** Resolves once the change is on disk. A failed change has no effect. */
  change(request: RecordChange): Promise<void> {
    const done = this.#writing.then(() => this.#apply(request));
    this.#writing = done.catch(() => {});
    return done;
  }

  async #apply(request: RecordChange): Promise<void> {
    const projects = this.#current.filter(({ project }) => project !== request.project);
    if (request.action === "record") {
      const { project, fingerprint } = request;
      const earlier = this.#current.find((each) => each.project === project)?.fingerprints ?? [];
      const fingerprints = fingerprint && [...new Set([fingerprint, ...earlier])].slice(0, MAX_FINGERPRINTS);
      projects.push(v.parse(PROJECT_RECORD, { ...request, ...(fingerprints && { fingerprints }) }));
    }
    if (projects.length > MAX_PROJECTS) {
      throw new NetError("exhausted", {
        tried: `record project ${request.project}`,
        reason: `this node already has ${MAX_PROJECTS} projects`,
        remedy: "remove unused projects with `dcos-net compose remove`",
      });
    }
    if (Bun.deepEquals(projects, this.#current)) return;
    await this.#file.writeDurably({ version: 1, projects });
    this.#current = projects;
  }
}

/** Returns the command that undoes a project's file changes without an agent. */
export function formatRemoveCommand({ directory, selection }: ProjectRecord): string {
  return `dcos-net compose remove ${[directory, ...selection].map(quoteWord).join(" ")} --keep-networks`;
}
