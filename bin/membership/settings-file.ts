import { statSync } from "node:fs";
import { type Config, type Key, SCHEMA } from "../../host/config.ts";
import { parseFileContent, syntaxOf } from "../../lib/document.ts";
import { replaceDurably } from "../../lib/durable.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";

export type Settings = Readonly<Partial<Record<Key, string | number>>>;

/** A file that is to be written. */
export interface PlannedFile {
  readonly path: string;
  readonly content: string | Uint8Array;
  readonly mode: number;
  /** Nobody may see its content. */
  readonly isSecret?: boolean;
  /** It is there already, with the same content. */
  readonly isThere: boolean;
}

export interface SettingsPlan {
  readonly file: PlannedFile;
  /** What is added. */
  readonly added: Settings;
}

/** Adds settings to those of a file. Each of `needed` must have its value; one that has its default isn't written.
 *  `offered` are for keys that the file lacks. Throws a NetError `conflict` when the file says otherwise: what somebody
 *  has set stays. */
export function planSettings(files: Files, path: string, needed: Settings, offered: Settings): SettingsPlan {
  const present = readSettings(files, path);
  const wrong = (Object.keys(needed) as Key[]).filter((key) => (present[key] ?? needed[key]) !== needed[key]);
  if (wrong.length > 0) {
    const said = wrong.map((key) => `${key} is ${JSON.stringify(present[key])}, not ${JSON.stringify(needed[key])}`);
    throw new NetError("conflict", {
      tried: `add to the settings in ${path}`,
      said: `there ${said.join("; ")}`,
      remedy: `take ${wrong.join(", ")} out of it, or move it away: mv ${path} ${path}.old`,
    });
  }
  const isMissing = ([key, value]: [string, unknown]): boolean => !(key in present) && value !== undefined;
  const isUsual = ([key, value]: [string, unknown]): boolean => SCHEMA[key as Key].fallback === value;
  const added: Settings = Object.fromEntries([
    ...Object.entries(offered).filter(isMissing),
    ...Object.entries(needed).filter((entry) => isMissing(entry) && !isUsual(entry)),
  ]);
  const content = jsonText({ ...present, ...added });
  const mode = files.stat(path) === undefined ? 0o644 : statSync(path).mode & 0o777;
  return { file: { path, content, mode, isThere: Object.keys(added).length === 0 }, added };
}

/** A file of ours that must have this content. Throws a NetError `conflict` when another is there. */
export function planFile(files: Files, file: Omit<PlannedFile, "isThere">, what: string): PlannedFile {
  const present = files.read(file.path);
  const isThere = present !== undefined && trimmed(present) === trimmed(file.content);
  if (present === undefined || isThere) return { ...file, isThere };
  throw new NetError("conflict", {
    tried: `write ${file.path}`,
    said: what,
    remedy: `move it away: mv ${file.path} ${file.path}.old`,
  });
}

/** Without white space at the end, which says nothing in any of the files. */
function trimmed(content: string | Uint8Array): string {
  return Buffer.from(content as string)
    .toString("latin1")
    .trimEnd();
}

/** What init or join did to a host, so that it can be undone. */
export interface Membership {
  readonly version: 1;
  readonly configFile: string;
  readonly settings: Settings;
  readonly files: readonly string[];
}

function membershipPath({ state_dir }: Pick<Config, "state_dir">): string {
  return `${state_dir}/membership.json`;
}

/** Writes the files, the settings last: they are what an agent starts from. What is done is noted before. */
export async function writeAll(
  files: Files,
  config: Config,
  settings: SettingsPlan,
  others: readonly PlannedFile[],
): Promise<void> {
  const missing = [...others, settings.file].filter(({ isThere }) => !isThere);
  const membership: Membership = {
    version: 1,
    configFile: settings.file.path,
    settings: settings.added,
    files: missing.flatMap(({ path }) => (files.stat(path) === undefined ? [path] : [])),
  };
  files.makeDirectory(config.state_dir, 0o700);
  await replaceDurably(files, membershipPath(config), jsonText(membership));
  for (const { path, content, mode } of missing) {
    files.makeDirectory(path.slice(0, path.lastIndexOf("/")));
    await replaceDurably(files, path, content, mode);
  }
}

/** What {@link writeAll} has noted; undefined when this host was set up by hand. */
export function readMembership(files: Files, config: Config): Membership | undefined {
  const bytes = files.read(membershipPath(config));
  return bytes && (JSON.parse(new TextDecoder().decode(bytes)) as Membership);
}

/** Undoes {@link writeAll}: settings that somebody has changed since stay, as do files that were there before. Returns
 *  what went, in words. */
export function removeAll(files: Files, { configFile, settings, files: made }: Membership): string[] {
  const present = readSettings(files, configFile);
  const own = (Object.keys(settings) as Key[]).filter((key) => key in present && present[key] === settings[key]);
  const left = Object.fromEntries(Object.entries(present).filter(([key]) => !own.includes(key as Key)));
  const isEmpty = Object.keys(left).length === 0;
  const gone = made.filter((path) => (path !== configFile || isEmpty) && files.remove(path));
  const { task_dir } = settings;
  // Task files are the user's.
  if (typeof task_dir === "string" && files.list(task_dir).length === 0) files.removeDirectory(task_dir);
  if (gone.includes(configFile) || own.length === 0) return gone;
  files.replace(configFile, jsonText(left), statSync(configFile).mode & 0o777);
  return [...gone, `${own.join(", ")} in ${configFile}`];
}

/** What a settings file says, which was judged when this program started. Throws a NetError `unsupported` for YAML, whose
 *  comments would be lost. */
function readSettings(files: Files, path: string): Settings {
  if (syntaxOf(path) === "yaml") {
    const remedy = "write the settings as JSON, and name that file with --config";
    throw new NetError("unsupported", { tried: `change ${path}`, said: "it is YAML", remedy });
  }
  const text = files.read(path);
  return text === undefined ? {} : (parseFileContent(text, path) as Settings);
}

function jsonText(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}
