import * as v from "valibot";
import { replaceDurably } from "../lib/durable.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { jsonObject, validate, validateJson } from "../lib/schema.ts";
import type { LinkState } from "./live-state.ts";

const VERSION = 1;

const versioned = v.looseObject({ version: v.number() });
/** Unknown fields are preserved when the journal is rewritten. */
const journalFile = v.looseObject({
  version: v.literal(VERSION),
  done: v.array(v.string()),
  saved: v.pipe(jsonObject, v.record(v.string(), v.nullable(v.string()))),
  links: v.array(v.looseObject({ name: v.string(), mac: v.string(), addresses: v.array(v.string()) })),
  vips: v.array(v.string()),
  // JSON omits the state if it was undefined.
  state: v.optional(v.unknown()),
});

/** The state that the migration must preserve. */
export interface OriginalState {
  readonly links: readonly LinkState[];
  /** Names and ports of virtual IPs. */
  readonly vips: readonly string[];
  /** Body of `/overlay-master/state`. */
  readonly state?: unknown;
}

/** The migration's progress and the original state. */
interface Content extends OriginalState {
  readonly version: typeof VERSION;
  /** Names of completed steps. */
  readonly done: readonly string[];
  /** Original file contents by path. Null if the file did not exist. */
  readonly saved: Readonly<Record<string, string | null>>;
}

/** Records a migration on disk so that it can be resumed after an interruption or undone. */
export class Journal {
  readonly #files: Files;
  readonly path: string;
  #content: Content;

  private constructor(files: Files, path: string, content: Content) {
    this.#files = files;
    this.path = path;
    this.#content = content;
  }

  /** Returns undefined if no migration has started. */
  static open(files: Files, stateDir: string): Journal | undefined {
    const path = journalPath(stateDir);
    const bytes = files.read(path);
    if (bytes === undefined) return undefined;
    const remedy = "repair the file or restore it from a backup; it is needed to undo the migration";
    const damaged = (said: string): NetError => new NetError("invalid", { tried: `read ${path}`, said, remedy });
    const content = validateJson(versioned, bytes, damaged);
    if (content.version === VERSION) return new Journal(files, path, validate(journalFile, content, damaged));
    throw new NetError("unsupported", {
      tried: `read ${path}`,
      said: "another release wrote the journal",
      remedy: "continue with the release that started the migration",
    });
  }

  static async begin(files: Files, stateDir: string, before: OriginalState): Promise<Journal> {
    const content: Content = { version: VERSION, done: [], saved: {}, ...before };
    const journal = new Journal(files, journalPath(stateDir), content);
    await journal.#write(journal.#content);
    return journal;
  }

  get before(): OriginalState {
    return this.#content;
  }

  isDone(step: string): boolean {
    return this.#content.done.includes(step);
  }

  async recordStep(step: string, isDone: boolean): Promise<void> {
    const others = this.#content.done.filter((each) => each !== step);
    await this.#write({ ...this.#content, done: isDone ? [...others, step] : others });
  }

  /** Replaces a file, first saving its original content unless already saved. */
  async replace(path: string, text: string, mode: number): Promise<void> {
    await this.save(path);
    await replaceDurably(this.#files, path, text, mode);
  }

  /** Saves a file's original content for {@link restore}. */
  async save(path: string): Promise<void> {
    if (this.#content.saved[path] !== undefined) return;
    const bytes = this.#files.read(path);
    const text = bytes === undefined ? null : new TextDecoder().decode(bytes);
    await this.#write({ ...this.#content, saved: { ...this.#content.saved, [path]: text } });
  }

  /** Restores all saved files. */
  restore(): void {
    for (const [path, text] of Object.entries(this.#content.saved)) {
      if (text === null) this.#files.remove(path);
      else this.#files.replace(path, text, path.startsWith("/etc/dcos-net/") ? 0o600 : 0o644);
    }
  }

  remove(): void {
    this.#files.remove(this.path);
  }

  /** The journal has mode 0600 because saved settings may contain passwords. */
  async #write(content: Content): Promise<void> {
    await replaceDurably(this.#files, this.path, `${JSON.stringify(content, null, 2)}\n`, 0o600);
    this.#content = content;
  }
}

function journalPath(stateDir: string): string {
  return `${stateDir}/migration.json`;
}
