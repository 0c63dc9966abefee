import { chmodSync, chownSync, statSync } from "node:fs";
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
  permissions: v.optional(v.record(v.string(), v.object({ mode: v.number(), uid: v.number(), gid: v.number() }))),
  written: v.optional(v.record(v.string(), v.string())),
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
  /** Original permissions by path. Journals from older releases have neither this field nor `written`. */
  readonly permissions?: Readonly<Record<string, Permissions>> | undefined;
  /** SHA-256 hashes of the contents that the migration wrote, by path. */
  readonly written?: Readonly<Record<string, string>> | undefined;
}

interface Permissions {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

/** A saved file whose content has changed. Null means that the file does not exist. */
export interface ChangedFile {
  readonly path: string;
  readonly original: string | null;
  readonly current: string | null;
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
    const damaged = (reason: string): NetError =>
      new NetError("invalid", { tried: `read ${path}`, said: reason, remedy });
    const content = validateJson(versioned, bytes, damaged);
    if (content.version === VERSION) return new Journal(files, path, validate(journalFile, content, damaged));
    throw new NetError("unsupported", {
      tried: `read ${path}`,
      said: "another release wrote the migration journal",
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
    const otherSteps = this.#content.done.filter((each) => each !== step);
    await this.#write({ ...this.#content, done: isDone ? [...otherSteps, step] : otherSteps });
  }

  /** Replaces a file. First saves the file's original content in the journal, unless the journal already has it. */
  async replace(path: string, text: string, mode: number): Promise<void> {
    await this.save(path);
    await this.#write({ ...this.#content, written: { ...this.#content.written, [path]: hashText(text) } });
    await replaceDurably(this.#files, path, text, mode);
  }

  /** Saves a file's original content for {@link restore}. */
  async save(path: string): Promise<void> {
    if (this.#content.saved[path] !== undefined) return;
    const permissions = readPermissions(path);
    await this.#write({
      ...this.#content,
      saved: { ...this.#content.saved, [path]: this.#readText(path) },
      permissions: { ...this.#content.permissions, ...(permissions && { [path]: permissions }) },
    });
  }

  /**
   * Restores the saved files that have changed, except the files that `shouldKeep` selects. If a file has content that
   * the migration did not write, the file is first renamed to a backup. Reports each kept file and each backup.
   */
  async restore(shouldKeep: (file: ChangedFile) => boolean, report: (text: string) => void): Promise<void> {
    for (const [path, original] of Object.entries(this.#content.saved)) {
      const current = this.#readText(path);
      if (current === original) continue;
      if (shouldKeep({ path, original, current })) {
        report(`not restored: ${path} was ${current === null ? "deleted" : "edited"} after the migration`);
        continue;
      }
      const permissions = this.#content.permissions?.[path] ?? readPermissions(path);
      if (current !== null && hashText(current) !== this.#content.written?.[path]) {
        const backup = `${path}.before-undo-${hashText(current).slice(0, 8)}`;
        this.#files.rename(path, backup);
        report(`${path} may have been edited after the migration and was saved as ${backup}`);
      }
      if (original === null) this.#files.remove(path);
      else await this.#restoreFile(path, original, permissions);
    }
  }

  /**
   * Restores one file. The permissions are set before the rename, because a resumed undo skips any file that already
   * has its original content.
   */
  async #restoreFile(path: string, text: string, permissions: Permissions | undefined): Promise<void> {
    const temporaryPath = `${path}.restoring`;
    await replaceDurably(this.#files, temporaryPath, text);
    if (permissions !== undefined) chownSync(temporaryPath, permissions.uid, permissions.gid);
    chmodSync(temporaryPath, permissions?.mode ?? (path.startsWith("/etc/dcos-net/") ? 0o600 : 0o644));
    this.#files.rename(temporaryPath, path);
  }

  #readText(path: string): string | null {
    const bytes = this.#files.read(path);
    return bytes === undefined ? null : new TextDecoder().decode(bytes);
  }

  remove(): void {
    this.#files.remove(this.path);
  }

  /** Writes the journal with mode 0600, because saved settings may contain passwords. */
  async #write(content: Content): Promise<void> {
    await replaceDurably(this.#files, this.path, `${JSON.stringify(content, null, 2)}\n`, 0o600);
    this.#content = content;
  }
}

function readPermissions(path: string): Permissions | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat && { mode: stat.mode & 0o7777, uid: stat.uid, gid: stat.gid };
}

function hashText(text: string): string {
  return Bun.SHA256.hash(text, "hex");
}

function journalPath(stateDir: string): string {
  return `${stateDir}/migration.json`;
}
