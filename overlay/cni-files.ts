import type { Files } from "../lib/files.ts";
import { isObject, objectOf } from "../lib/object.ts";

/** Far above any CNI configuration; a bigger file isn't one of ours. */
const MAX_FILE = 1024 * 1024;
/** Runtimes that run as other users read these files; they hold no secrets. */
const MODE = 0o644;

/** What a pass over the folder of CNI configurations finds to do; paths. */
export interface CniFileChanges {
  readonly write: readonly { readonly path: string; readonly text: string }[];
  readonly remove: readonly string[];
  /** Files of ours under a name that they no longer have: they go when the network's new file is there. */
  readonly superseded: readonly string[];
  /** Files of others that have a name we need, in sentences. */
  readonly conflicts: readonly string[];
}

/** Compares the folder with what it should hold (`wanted`: file name → text). Only files with our mark are ever
 *  replaced or removed, and those of DC/OS' overlay module for the same network, which it writes again whenever its
 *  Mesos agent registers; a folder that isn't there is empty. */
export function cniFileChanges(files: Files, dir: string, wanted: ReadonlyMap<string, string>): CniFileChanges {
  const write: { path: string; text: string }[] = [];
  const conflicts: string[] = [];
  /** Those that have their new files after this. */
  const networks = new Set<unknown>();
  for (const [name, text] of wanted) {
    const path = `${dir}/${name}`;
    const present = read(files, path);
    if (present === undefined || present === text || isManaged(present)) networks.add(membersOf(text)["name"]);
    if (present === text) continue;
    if (present === undefined || isManaged(present) || isOfModule(present)) write.push({ path, text });
    else conflicts.push(`${path} was not written by us and stays as it is: move it away or rename the overlay`);
  }
  const [remove, superseded]: [string[], string[]] = [[], []];
  for (const name of files.list(dir)) {
    if (!/\.conf(list)?$/.test(name) || wanted.has(name)) continue;
    const text = read(files, `${dir}/${name}`) ?? "";
    const network = membersOf(text)["name"];
    if (!isManaged(text)) continue;
    (network !== undefined && networks.has(network) ? superseded : remove).push(`${dir}/${name}`);
  }
  return { write, remove, superseded, conflicts };
}

/** Writes each file in one step: a runtime that reads the folder meanwhile sees the old or the new text, never half
 *  of one. */
export function writeCniFiles(files: Files, dir: string, { write, superseded }: CniFileChanges): void {
  if (write.length > 0) files.makeDirectory(dir);
  for (const { path, text } of write) files.replace(path, text, MODE);
  for (const path of superseded) files.remove(path);
}

export function removeCniFiles(files: Files, { remove }: CniFileChanges): void {
  for (const path of remove) files.remove(path);
}

function read(files: Files, path: string): string | undefined {
  const bytes = files.read(path, MAX_FILE);
  return bytes === undefined ? undefined : new TextDecoder().decode(bytes);
}

function isManaged(text: string): boolean {
  const mark = membersOf(text)["dcosNet"];
  return isObject(mark) && mark["managed"] === true;
}

/** The module's file has the port mapper in front of a bridge that is named after the network, as its chain is. */
function isOfModule(text: string): boolean {
  const { type, name, chain, delegate } = membersOf(text);
  const bridge = `m-${name}`;
  return (
    type === "mesos-cni-port-mapper" &&
    chain === bridge.toUpperCase() &&
    isObject(delegate) &&
    delegate["bridge"] === bridge
  );
}

/** None when the text isn't a JSON object, and so not of any use here. */
function membersOf(text: string): Readonly<Record<string, unknown>> {
  try {
    return objectOf(JSON.parse(text));
  } catch {
    return {};
  }
}
