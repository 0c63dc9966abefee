import * as v from "valibot";
import { CLUSTER_SETTINGS } from "../../agent/config/cluster.ts";
import type { Config } from "../../agent/config/config.ts";
import type { Key } from "../../agent/config/schema.ts";
import { editSettingsText, parseSettingsText } from "../../agent/config/settings-text.ts";
import { membershipCopyPath, membershipPath } from "../../agent/host/membership-files.ts";
import { readMode, replaceOperatorFile } from "../../agent/host/operator-file.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { formatJson } from "../../lib/storage/json-file.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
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
      reason: `the file conflicts with the values that this command must set: ${reason.join("; ")}`,
      remedy: `remove ${conflicting.join(", ")} from the file, or rename the file: mv ${path} ${path}.old`,
    });
  }
  const isMissing = ([key, value]: [string, unknown]): boolean => !(key in present) && value !== undefined;
  const isDefault = ([key, value]: [string, unknown]): boolean => SCHEMA[key as Key].fallback === value;
  const added: Settings = Object.fromEntries([
    ...Object.entries(offered).filter(isMissing),
    ...Object.entries(needed).filter((entry) => isMissing(entry) && !isDefault(entry)),
  ]);
  const content = editSettingsText(files.read(path), path, added);
  const mode = readMode(path) ?? 0o644;
  return { file: { path, content, mode, isUnchanged: Object.keys(added).length === 0 }, added };
}

/** Plans a new file. Throws a NetError `conflict` if it exists with different content. */
export function planFile(files: Files, file: Omit<PlannedFile, "isUnchanged">, conflictMessage: string): PlannedFile {
  const present = files.read(file.path);
  const isUnchanged = present !== undefined && trimContent(present) === trimContent(file.content);
  if (present === undefined || isUnchanged) return { ...file, isUnchanged };
  throw new NetError("conflict", {
    tried: `write ${file.path}`,
    reason: conflictMessage,
    remedy: `rename the file: mv ${file.path} ${file.path}.old`,
  });
}

/** Trailing whitespace is insignificant in all planned files. */
function trimContent(content: string | Uint8Array): string {
  return Buffer.from(content as string)
    .toString("latin1")
    .trimEnd();
}

/** Describes the command that set up this host, so that repeating the command is safe. */
const setupSchema = v.looseObject({
  command: v.picklist(["init", "join"]),
  /** False until the agent has become healthy and all checks have passed. */
  isComplete: v.boolean(),
  /** The sorted subnets of `init --avoid`. */
  avoid: v.optional(v.pipe(v.array(v.string()), v.readonly())),
  /** The digest of the backup of `init --restore`. */
  backup: v.optional(v.string()),
  /** The values of `init --ttl`, in milliseconds, and `init --uses`. */
  ttl: v.optional(v.number()),
  uses: v.optional(v.number()),
  /** The `host:port` argument of `join`, and the ID of the node that responded. */
  through: v.optional(v.looseObject({ seed: v.string(), node: v.string() })),
});
export type SetupRecord = v.InferOutput<typeof setupSchema>;

/** Records the changes made by `init` or `join`, so that `leave` can undo them. */
const membershipSchema = v.looseObject({
  version: v.literal(1),
  configFile: v.string(),
  settings: v.record(v.string(), v.union([v.string(), v.number()])) as v.GenericSchema<unknown, Settings>,
  files: v.array(v.string()),
  /** Absent in some saved records. */
  setup: v.optional(setupSchema),
});
export type Membership = v.InferOutput<typeof membershipSchema>;

function openRecord(files: Files, path: string): StateFile<Membership> {
  return new StateFile(files, path, { schema: membershipSchema, layout: "indented" });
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
  await openRecord(files, membershipPath(config.state_dir)).writeDurably({ ...changes, ...(setup && { setup }) });
  for (const { path, content, mode } of [{ path: copy, content: formatJson(changes), mode: 0o600 }, ...missing]) {
    files.makeDirectory(path.slice(0, path.lastIndexOf("/")));
    await replaceOperatorFile(files, path, content, mode);
  }
}

/** Records that the setup has finished. */
export async function markComplete(files: Files, config: Config): Promise<void> {
  const membership = readMembership(files, config);
  if (membership?.setup?.isComplete !== false) return;
  const setup = { ...membership.setup, isComplete: true };
  await openRecord(files, membershipPath(config.state_dir)).writeDurably({ ...membership, setup });
}

/**
 * Records the new values of settings with which `init` or `join` tied this host to its cluster, such as `join`. `leave`
 * then still removes these settings, which would obstruct the next `join`.
 */
export async function updateMembership(
  files: Files,
  config: Config,
  values: Readonly<Record<string, string | number | undefined>>,
): Promise<void> {
  const record = openRecord(files, membershipPath(config.state_dir));
  const membership = record.readOr(() => undefined);
  if (membership === undefined) return;
  const isTie = (key: string): boolean =>
    key in membership.settings && key in CLUSTER_SETTINGS && SCHEMA[key as Key].scope === undefined;
  const changed = Object.entries(values).filter(([key, value]) => isTie(key) && value !== undefined);
  if (changed.length === 0) return;
  const updated = { ...membership, settings: { ...membership.settings, ...Object.fromEntries(changed) } };
  await record.writeDurably(updated);
  const { setup: _, ...copy } = updated;
  await openRecord(files, membershipCopyPath(membership.configFile)).writeDurably(copy);
}

/** Reads the record saved by {@link writeAll}. Returns undefined if this host was set up manually. */
export function readMembership(files: Files, config: Config): Membership | undefined {
  return openRecord(files, membershipPath(config.state_dir)).read("run `dcos-net leave`, which uses the record's copy");
}

/**
 * Reads the record, and restores it from its copy if it is lost or damaged. Returns undefined if there is no copy or
 * the host is in no cluster.
 */
export async function restoreMembership(
  files: Files,
  config: Config,
  configFile: string,
): Promise<Membership | undefined> {
  const record = openRecord(files, membershipPath(config.state_dir));
  const intact = record.readOr(() => undefined);
  if (intact !== undefined) return intact;
  const remedy = "delete the file and run the command again, which then lists the manual steps";
  const copy =
    config.cluster_secret_file === "" ? undefined : openRecord(files, membershipCopyPath(configFile)).read(remedy);
  if (copy === undefined) return record.read(remedy);
  files.makeDirectory(config.state_dir, 0o700);
  // Cleanup queries Docker only if this directory exists, and Docker still has the driver's networks.
  if (config.docker === "on") files.makeDirectory(config.docker_dir, 0o700);
  await record.writeDurably(copy);
  return copy;
}

/** Undoes {@link writeAll}, keeping modified settings and preexisting files. Returns a description of each removal. */
export async function removeAll(files: Files, membership: Membership): Promise<string[]> {
  const { configFile, settings, files: createdFiles } = membership;
  const present = readSettings(files, configFile);
  const addedKeys = (Object.keys(settings) as Key[]).filter((key) => key in present && present[key] === settings[key]);
  const isEmpty = Object.keys(present).length === addedKeys.length;
  const removed = createdFiles.filter((path) => (path !== configFile || isEmpty) && files.remove(path));
  const { task_dir } = settings;
  // Task files belong to the user, so remove the directory only if it is empty.
  if (typeof task_dir === "string" && files.list(task_dir).length === 0) files.removeDirectory(task_dir);
  if (removed.includes(configFile) || addedKeys.length === 0) return removed;
  const removals = Object.fromEntries(addedKeys.map((key) => [key, undefined]));
  await replaceOperatorFile(files, configFile, editSettingsText(files.read(configFile), configFile, removals));
  return [...removed, `${addedKeys.join(", ")} in ${configFile}`];
}

/** Reads a settings file that was validated at startup. */
function readSettings(files: Files, path: string): Settings {
  return parseSettingsText(files.read(path), path) as Settings;
}
