import { chmodSync, chownSync, existsSync, readlinkSync, statSync, symlinkSync } from "node:fs";
import { dirname, resolve } from "node:path";
import * as v from "valibot";
import type { MigrationMode } from "../../agent/config/dcos.ts";
import {
  convertFirstJournal,
  FIRST_JOURNAL_VERSION,
  findDerivedSettings,
  type JournalHost,
} from "../../history/migrations/dcos-journal.ts";
import { NetError } from "../../lib/error.ts";
import { jsonObject, validate, validateJson } from "../../lib/formats/schema.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { journalPath } from "../host/migration.ts";
import type { LinkState } from "./live-state.ts";

const VERSION = 2;
const TEMPORARY_SUFFIX = ".restoring";

const versioned = v.looseObject({ version: v.number() });
const settingValues = v.record(v.string(), v.union([v.string(), v.number()]));
/** Unknown fields are preserved when the journal is rewritten. */
const journalFile = v.looseObject({
  version: v.picklist([FIRST_JOURNAL_VERSION, VERSION]),
  done: v.array(v.string()),
  saved: v.pipe(jsonObject, v.record(v.string(), v.nullable(v.string()))),
  permissions: v.optional(v.record(v.string(), v.object({ mode: v.number(), uid: v.number(), gid: v.number() }))),
  written: v.optional(v.record(v.string(), v.string())),
  links: v.array(v.looseObject({ name: v.string(), mac: v.string(), addresses: v.array(v.string()) })),
  vips: v.array(v.string()),
  // JSON omits the state if it was undefined.
  state: v.optional(v.unknown()),
  symlinks: v.optional(v.record(v.string(), v.string())),
  edited: v.optional(v.array(v.string())),
  directories: v.optional(v.array(v.string())),
  mode: v.optional(v.picklist(["dcos", "full"])),
  configFile: v.optional(v.string()),
  derived: v.optional(settingValues),
  unverified: v.optional(settingValues),
  plugins: v.optional(v.array(v.string())),
  executable: v.optional(v.picklist(["created", "replaced"])),
  commandLink: v.optional(v.string()),
  wasAgentEnabled: v.optional(v.boolean()),
  switched: v.optional(v.boolean()),
  wasLegacy: v.optional(v.boolean()),
  sysctls: v.optional(v.record(v.string(), v.string())),
});

/** The state that the migration must preserve. */
export interface OriginalState {
  readonly links: readonly LinkState[];
  /** Names and ports of virtual IPs. */
  readonly vips: readonly string[];
  /** Body of `/overlay-master/state`. */
  readonly state?: unknown;
}

export type SettingValues = Readonly<Record<string, string | number>>;

/** The choices and changes that steps record for later commands. Version 1 has none of these fields. */
export interface JournalNotes {
  readonly mode?: MigrationMode | undefined;
  readonly configFile?: string | undefined;
  /** The settings that the migration wrote. A setting with any other value belongs to the operator. */
  readonly derived?: SettingValues | undefined;
  /** Settings that either the migration or the operator has written. Only a converted journal has them. */
  readonly unverified?: SettingValues | undefined;
  /** The directories in which CNI plugins were installed. */
  readonly plugins?: readonly string[] | undefined;
  readonly executable?: "created" | "replaced" | undefined;
  /** The symbolic link that puts the executable on root's PATH. */
  readonly commandLink?: string | undefined;
  readonly wasAgentEnabled?: boolean | undefined;
  /** True from just before the DC/OS daemon is stopped until undo has started it again. */
  readonly switched?: boolean | undefined;
  /** True if the journal was converted from version 1. */
  readonly wasLegacy?: boolean | undefined;
  /** The original values of the IPVS sysctls that the agent changes, by path. */
  readonly sysctls?: Readonly<Record<string, string>> | undefined;
  /** The directories that the migration created. */
  readonly directories?: readonly string[] | undefined;
}

/** The migration's progress and the original state. */
interface Content extends OriginalState, JournalNotes {
  readonly version: typeof VERSION | typeof FIRST_JOURNAL_VERSION;
  /** Names of completed steps. */
  readonly done: readonly string[];
  /** Original file contents by path. Null if the file did not exist. */
  readonly saved: Readonly<Record<string, string | null>>;
  /** Original permissions by path. Some saved journals have neither this field nor `written`. */
  readonly permissions?: Readonly<Record<string, Permissions>> | undefined;
  /** SHA-256 hashes of the contents that the migration wrote, by path. */
  readonly written?: Readonly<Record<string, string>> | undefined;
  /** Link targets of the saved paths that were symbolic links. */
  readonly symlinks?: Readonly<Record<string, string>> | undefined;
  /** Paths that another program changed between two writes of the migration. */
  readonly edited?: readonly string[] | undefined;
}

export interface Permissions {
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
    const damaged = (reason: string): NetError => new NetError("invalid", { tried: `read ${path}`, reason, remedy });
    const content = validateJson(versioned, bytes, damaged);
    if (content.version === VERSION || content.version === FIRST_JOURNAL_VERSION)
      return new Journal(files, path, validate(journalFile, content, damaged));
    throw new NetError("unsupported", {
      tried: `read ${path}`,
      reason: "another release wrote the migration journal",
      remedy: "continue with the release that started the migration",
    });
  }

  static async begin(files: Files, stateDir: string, before: OriginalState & JournalNotes): Promise<Journal> {
    const content: Content = { version: VERSION, done: [], saved: {}, ...before };
    const journal = new Journal(files, journalPath(stateDir), content);
    await journal.#write(journal.#content);
    return journal;
  }

  get before(): OriginalState {
    return this.#content;
  }

  get notes(): JournalNotes {
    return this.#content;
  }

  get mode(): MigrationMode {
    return this.#content.mode ?? "full";
  }

  /** True until {@link convert} has run. */
  get isOutdated(): boolean {
    return this.#content.version !== VERSION;
  }

  /** Call this method before any change to the journal or the host. */
  async convert(host: JournalHost, stateDir: string): Promise<void> {
    if (!this.isOutdated) return;
    const converted = convertFirstJournal({ ...this.#content, path: this.path }, host, stateDir);
    await this.#write({ ...this.#content, ...converted, version: VERSION });
  }

  /** Returns the settings that the migration wrote into the file at `path`. */
  findDerived(path: string): SettingValues {
    const content = { ...this.#content, path: this.path };
    return (this.isOutdated ? findDerivedSettings(this.#files, content, path) : content).derived ?? {};
  }

  async note(notes: JournalNotes): Promise<void> {
    await this.#write({ ...this.#content, ...notes });
  }

  /** Returns a file's original content: null if the file did not exist, or undefined if it was never saved. */
  original(path: string): string | null | undefined {
    return this.#content.saved[path];
  }

  /** Returns true if only the migration has written the file since it was saved. */
  isUnedited(path: string): boolean {
    const { written, edited } = this.#content;
    const text = this.#readText(path);
    return text !== null && hashText(text) === written?.[path] && edited?.includes(path) !== true;
  }

  isDone(step: string): boolean {
    return this.#content.done.includes(step);
  }

  async recordStep(step: string, isDone: boolean): Promise<void> {
    const otherSteps = this.#content.done.filter((each) => each !== step);
    await this.#write({ ...this.#content, done: isDone ? [...otherSteps, step] : otherSteps });
  }

  /** Creates a directory and its parents, and records the new ones for {@link removeDirectories}. */
  async makeDirectory(path: string): Promise<void> {
    const missing: string[] = [];
    for (let directory = path; !existsSync(directory); directory = dirname(directory)) missing.push(directory);
    if (missing.length === 0) return;
    await this.note({ directories: [...new Set([...(this.#content.directories ?? []), ...missing])] });
    this.#files.makeDirectory(path);
  }

  /** Removes the directories that the migration created, unless they contain files. */
  removeDirectories(): void {
    const deepestFirst = (this.#content.directories ?? []).toSorted((a, b) => b.length - a.length);
    for (const path of deepestFirst) {
      if (this.#files.stat(path)?.type === "directory" && this.#files.list(path).length === 0)
        this.#files.removeDirectory(path);
    }
  }

  /**
   * Replaces a file and keeps its owner. First saves the file's original content in the journal, unless the journal
   * already has it. Returns false if the file already has this content.
   */
  async replace(path: string, text: string, mode: number): Promise<boolean> {
    const current = this.#readText(path);
    if (current === text) return false;
    await this.save(path);
    const { saved, written, edited = [] } = this.#content;
    const isEdited = current !== null && current !== saved[path] && hashText(current) !== written?.[path];
    await this.makeDirectory(dirname(path));
    await this.#write({
      ...this.#content,
      written: { ...written, [path]: hashText(text) },
      ...(isEdited && { edited: [...new Set([...edited, path])] }),
    });
    await writeFile(this.#files, path, text, { ...readPermissions(path), mode });
    return true;
  }

  /** Saves a file's original content for {@link restore}. */
  async save(path: string): Promise<void> {
    if (this.#content.saved[path] !== undefined) return;
    const permissions = readPermissions(path);
    const isLink = this.#files.stat(path)?.type === "symlink";
    await this.#write({
      ...this.#content,
      saved: { ...this.#content.saved, [path]: this.#readText(path) },
      permissions: { ...this.#content.permissions, ...(permissions && { [path]: permissions }) },
      ...(isLink && { symlinks: { ...this.#content.symlinks, [path]: readlinkSync(path) } }),
    });
  }

  /**
   * Restores the saved files that `select` accepts and that have changed, except the files that `shouldKeep` selects.
   * If a file has content that the migration did not write, the file is first copied to a backup. Reports each kept
   * file and each backup.
   */
  async restore(
    shouldKeep: (file: ChangedFile) => boolean,
    report: (text: string) => void,
    select: (path: string) => boolean = () => true,
  ): Promise<void> {
    for (const [path, original] of Object.entries(this.#content.saved)) {
      if (!select(path)) continue;
      // An interrupted write leaves these files behind.
      for (const suffix of [TEMPORARY_SUFFIX, `${TEMPORARY_SUFFIX}.part`]) this.#files.remove(path + suffix);
      const current = this.#readText(path);
      if (current === original && !this.#hasLostLink(path)) continue;
      if (current !== original && shouldKeep({ path, original, current })) {
        report(`not restored: ${path} was ${current === null ? "deleted" : "edited"} after the migration`);
        continue;
      }
      if (current !== null && current !== original && hashText(current) !== this.#content.written?.[path])
        await this.backUp(path, report);
      await this.revert(path);
    }
  }

  /** Copies a file that may contain someone else's changes, and reports the copy. */
  async backUp(path: string, report: (text: string) => void): Promise<void> {
    const text = this.#readText(path) ?? "";
    const backup = `${path}.before-undo-${hashText(text).slice(0, 8)}`;
    await writeFile(this.#files, backup, text, readPermissions(path) ?? { mode: 0o600 });
    report(`${path} may have been edited after the migration and was saved as ${backup}`);
  }

  /** Restores one saved file, whatever its current content. */
  async revert(path: string): Promise<void> {
    const original = this.#content.saved[path];
    if (original === undefined) return;
    const target = this.#findLinkTarget(path);
    if (target !== undefined) {
      this.#files.remove(path + TEMPORARY_SUFFIX);
      symlinkSync(target, path + TEMPORARY_SUFFIX);
      this.#files.rename(path + TEMPORARY_SUFFIX, path);
    } else if (original === null) this.#files.remove(path);
    else {
      const fallback = { mode: path.startsWith("/etc/dcos-net/") ? 0o600 : 0o644 };
      const permissions = this.#content.permissions?.[path] ?? readPermissions(path) ?? fallback;
      await writeFile(this.#files, path, original, permissions);
    }
  }

  /** Returns a saved link's target, unless the target has disappeared since, as it does in a DC/OS upgrade. */
  #findLinkTarget(path: string): string | undefined {
    const target = this.#content.symlinks?.[path];
    if (target === undefined) return undefined;
    return this.#content.saved[path] === null || existsSync(resolve(dirname(path), target)) ? target : undefined;
  }

  #hasLostLink(path: string): boolean {
    return this.#findLinkTarget(path) !== undefined && this.#files.stat(path)?.type !== "symlink";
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

/**
 * Replaces a file durably. The permissions are set before the rename, because a resumed command skips any file that
 * already has the right content.
 */
export async function writeFile(
  files: Files,
  path: string,
  text: string,
  { mode, uid, gid }: Pick<Permissions, "mode"> & Partial<Permissions>,
): Promise<void> {
  const temporaryPath = path + TEMPORARY_SUFFIX;
  files.makeDirectory(dirname(path));
  await replaceDurably(files, temporaryPath, text);
  if (uid !== undefined && gid !== undefined) chownSync(temporaryPath, uid, gid);
  chmodSync(temporaryPath, mode);
  files.rename(temporaryPath, path);
  await files.flush(dirname(path));
}

export function readPermissions(path: string): Permissions | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat && { mode: stat.mode & 0o7777, uid: stat.uid, gid: stat.gid };
}

function hashText(text: string): string {
  return Bun.SHA256.hash(text, "hex");
}
