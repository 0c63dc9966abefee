import { statSync } from "node:fs";
import type { Config } from "../../agent/config/config.ts";
import type { Key } from "../../agent/config/schema.ts";
import { membershipCopyPath, membershipPath } from "../../agent/host/membership-files.ts";
import { parseFileContent, syntaxForPath } from "../../lib/document.ts";
import { replaceDurably } from "../../lib/durable.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import { formatJson } from "../../lib/json-file.ts";
import { SCHEMA } from "../features.ts";

export type Settings = Readonly<Partial<Record<Key, string | number>>>;

export interface PlannedFile {
  readonly path: string;
  readonly content: string | Uint8Array;
  readonly mode: number;
  /** If true, the content must never be printed. */
  readonly isSecret?: boolean;
  /** True if the file already exists with this content. */
  readonly isUnchanged: boolean;
}

export interface SettingsPlan {
  readonly file: PlannedFile;
  /** The settings that the file does not contain yet. */
  readonly added: Settings;
}

/**
 * Plans additions to a settings file without overwriting existing values. `needed` values are mandatory, but are not
 * written if they equal the default. `offered` values apply only to missing keys. Throws a NetError `conflict` if the
 * file contradicts `needed`.
 */
export function planSettings(files: Files, path: string, needed: Settings, offered: Settings): SettingsPlan {
  const present = readSettings(files, path);
  const conflicting = (Object.keys(needed) as Key[]).filter((key) => (present[key] ?? needed[key]) !== needed[key]);
  if (conflicting.length > 0) {
    const reason = conflicting.map(
      (key) => `${key} is ${JSON.stringify(present[key])}, not ${JSON.stringify(needed[key])}`,
    );
    throw new NetError("conflict", {
      tried: `update the settings in ${path}`,
      said: `the file conflicts with the values that this command must set: ${reason.join("; ")}`,
      remedy: `remove ${conflicting.join(", ")} from the file, or rename the file: mv ${path} ${path}.old`,
    });
  }
  const isMissing = ([key, value]: [string, unknown]): boolean => !(key in present) && value !== undefined;
  const isDefault = ([key, value]: [string, unknown]): boolean => SCHEMA[key as Key].fallback === value;
  const added: Settings = Object.fromEntries([
    ...Object.entries(offered).filter(isMissing),
    ...Object.entries(needed).filter((entry) => isMissing(entry) && !isDefault(entry)),
  ]);
  const content = formatJson({ ...present, ...added });
  const mode = files.stat(path) === undefined ? 0o644 : statSync(path).mode & 0o777;
  return { file: { path, content, mode, isUnchanged: Object.keys(added).length === 0 }, added };
}

/** Plans a new file. Throws a NetError `conflict` if it exists with different content. */
export function planFile(files: Files, file: Omit<PlannedFile, "isUnchanged">, conflictMessage: string): PlannedFile {
  const present = files.read(file.path);
  const isUnchanged = present !== undefined && trimContent(present) === trimContent(file.content);
  if (present === undefined || isUnchanged) return { ...file, isUnchanged };
  throw new NetError("conflict", {
    tried: `write ${file.path}`,
    said: conflictMessage,
    remedy: `rename the file: mv ${file.path} ${file.path}.old`,
  });
}

/** Trailing whitespace is insignificant in all planned files. */
function trimContent(content: string | Uint8Array): string {
  return Buffer.from(content as string)
    .toString("latin1")
    .trimEnd();
}

/** Records the changes made by `init` or `join`, so that `leave` can undo them. */
export interface Membership {
  readonly version: 1;
  readonly configFile: string;
  readonly settings: Settings;
  readonly files: readonly string[];
  /** Absent in the records of releases before 0.3.0. */
  readonly setup?: SetupRecord;
}

/** Describes the command that set up this host, so that repeating the command is safe. */
export interface SetupRecord {
  readonly command: "init" | "join";
  /** False until the agent has become healthy and all checks have passed. */
  readonly isComplete: boolean;
  /** The sorted subnets of `init --avoid`. */
  readonly avoid?: readonly string[];
  /** Set by `init --private-ranges`. */
  readonly privateRanges?: true;
  /** The values of `init --ttl`, in milliseconds, and `init --uses`. */
  readonly ttl?: number;
  readonly uses?: number | undefined;
  /** The `host:port` argument of `join`, and the ID of the node that responded. */
  readonly through?: { readonly seed: string; readonly node: string };
}

/**
 * Writes the membership record, then the planned files. The settings file comes last, because an agent can start as
 * soon as that file is written. The secret file comes directly before the settings file. If the command is interrupted
 * after it writes the secret, a repeated command can therefore finish without a token.
 */
export async function writeAll(
  files: Files,
  config: Config,
  settings: SettingsPlan,
  others: readonly PlannedFile[],
  setup?: SetupRecord,
): Promise<void> {
  const secretLast = others.toSorted((a, b) => Number(a.isSecret === true) - Number(b.isSecret === true));
  const missing = [...secretLast, settings.file].filter(({ isUnchanged }) => !isUnchanged);
  const created = missing.flatMap(({ path }) => (files.stat(path) === undefined ? [path] : []));
  // `leave` must also remove the files of an interrupted run.
  const inherited = readMembership(files, config)?.files ?? [];
  const copy = membershipCopyPath(settings.file.path);
  const changes: Membership = {
    version: 1,
    configFile: settings.file.path,
    settings: settings.added,
    files: [...new Set([...inherited, ...created, copy])],
  };
  files.makeDirectory(config.state_dir, 0o700);
  await replaceDurably(files, membershipPath(config.state_dir), formatJson({ ...changes, ...(setup && { setup }) }));
  for (const { path, content, mode } of [{ path: copy, content: formatJson(changes), mode: 0o600 }, ...missing]) {
    files.makeDirectory(path.slice(0, path.lastIndexOf("/")));
    await replaceDurably(files, path, content, mode);
  }
}

/** Records that the setup has finished. */
export async function markComplete(files: Files, config: Config): Promise<void> {
  const membership = readMembership(files, config);
  if (membership?.setup?.isComplete !== false) return;
  const setup = { ...membership.setup, isComplete: true };
  await replaceDurably(files, membershipPath(config.state_dir), formatJson({ ...membership, setup }));
}

/** Reads the record saved by {@link writeAll}. Returns undefined if this host was set up manually. */
export function readMembership(files: Files, config: Config): Membership | undefined {
  const bytes = files.read(membershipPath(config.state_dir));
  return bytes && (JSON.parse(new TextDecoder().decode(bytes)) as Membership);
}

/** Restores a lost record from its copy. Returns undefined if there is no copy or the host is in no cluster. */
export async function restoreMembership(
  files: Files,
  config: Config,
  configFile: string,
): Promise<Membership | undefined> {
  const copy = config.cluster_secret_file === "" ? undefined : files.read(membershipCopyPath(configFile));
  if (copy === undefined) return undefined;
  files.makeDirectory(config.state_dir, 0o700);
  // Cleanup queries Docker only if this directory exists, and Docker still has the driver's networks.
  if (config.docker === "on") files.makeDirectory(config.docker_dir, 0o700);
  await replaceDurably(files, membershipPath(config.state_dir), copy);
  return readMembership(files, config);
}

/** Undoes {@link writeAll}, keeping modified settings and preexisting files. Returns a description of each removal. */
export function removeAll(files: Files, { configFile, settings, files: createdFiles }: Membership): string[] {
  const present = readSettings(files, configFile);
  const addedKeys = (Object.keys(settings) as Key[]).filter((key) => key in present && present[key] === settings[key]);
  const remaining = Object.fromEntries(Object.entries(present).filter(([key]) => !addedKeys.includes(key as Key)));
  const isEmpty = Object.keys(remaining).length === 0;
  const removed = createdFiles.filter((path) => (path !== configFile || isEmpty) && files.remove(path));
  const { task_dir } = settings;
  // Task files belong to the user, so remove the directory only if it is empty.
  if (typeof task_dir === "string" && files.list(task_dir).length === 0) files.removeDirectory(task_dir);
  if (removed.includes(configFile) || addedKeys.length === 0) return removed;
  files.replace(configFile, formatJson(remaining), statSync(configFile).mode & 0o777);
  return [...removed, `${addedKeys.join(", ")} in ${configFile}`];
}

/**
 * Reads a settings file that was validated at startup. Throws a NetError `unsupported` for YAML, because rewriting the
 * file would lose its comments.
 */
function readSettings(files: Files, path: string): Settings {
  if (syntaxForPath(path) === "yaml") {
    const remedy = "convert the settings to JSON, and pass that file with --config";
    throw new NetError("unsupported", {
      tried: `change ${path}`,
      said: "YAML files cannot be updated automatically",
      remedy,
    });
  }
  const text = files.read(path);
  return text === undefined ? {} : (parseFileContent(text, path) as Settings);
}
