import {
  chmodSync,
  copyFileSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
} from "node:fs";
import { join } from "node:path";
import { identifyProcess } from "../agent/host/process.ts";
import { OWN_PLUGINS, PLUGIN_NAMES, REFERENCE_PLUGINS } from "../cni/names.ts";
import { isUnrequestedEntry } from "../history/migrations/cni.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { readText } from "../lib/storage/text-file.ts";
import { innerBackupPath, moveBackupsIn, moveBackupsOut } from "./plugin-backups.ts";

export const DEFAULT_PLUGIN_DIR = "/opt/cni/bin";
export { OWN_PLUGINS };
/** The reference plugins that dcos-net can replace. Its `firewall` has fewer functions than the original. */
export const REPLACEABLE_PLUGINS = REFERENCE_PLUGINS.filter((name) => name !== "firewall");

/** Records an installation, so that it can be undone. */
interface Manifest {
  readonly version: 1;
  /** The inode shared by all installed hard links. A different inode means that the plugin was replaced. */
  readonly inode: number;
  readonly entries: readonly { readonly name: string; readonly saved: boolean }[];
}

/** The result for one plugin name. */
export interface InstallStep {
  readonly name: string;
  /** The action that was taken. The name is part of the API. */
  readonly did: "installed" | "installed, original saved" | "removed" | "original put back" | "left alone";
}

const MANIFEST = ".dcos-net.json";
/** The executable name that cni/relay/relay.c expects. */
const PROGRAM = ".dcos-net-program";
/** packaging/steps.sh recognizes a relay in the same way. */
const MAX_RELAY_BYTES = 128 << 10;
const PACKAGED_PROGRAM = /\/dcos-net(?:\/cni-relay)?$/;

/** The compiled relay in base64. The build defines it only if a C23 compiler is available. */
declare const DCOS_NET_RELAY: string | undefined;

export function builtInRelay(): Uint8Array | undefined {
  return typeof DCOS_NET_RELAY === "string" ? Uint8Array.fromBase64(DCOS_NET_RELAY) : undefined;
}

/**
 * Installs the CNI plugins in `dir`. Each plugin name is a hard link to the relay, a small C program that forwards
 * calls to the agent. One hidden copy of the dcos-net executable handles the calls while no agent is running. If the
 * build has no relay, each plugin name links to the executable instead. Existing plugins are backed up for {@link
 * uninstallPlugins}, and reinstalling keeps those backups. Each link is replaced atomically, so a concurrent call runs
 * either the old or the new plugin.
 *
 * Also provides each reference plugin that `dir` lacks. These are not in the manifest, because they replace no
 * file. Only a copy of the relay yields to a plugin in another directory, so a build without the relay provides only
 * `loopback`.
 */
export function installPlugins(
  files: Files,
  executable: string,
  dir: string,
  names: readonly string[],
  relay = builtInRelay(),
): InstallStep[] {
  mkdirSync(dir, { recursive: true });
  removeUnfinished(dir);
  const stagedFile = join(dir, `.dcos-net.${process.pid}.tmp`);
  try {
    copyFileSync(executable, stagedFile);
    chmodSync(stagedFile, 0o755);
    const previousManifest = readManifest(dir);
    moveBackupsIn(dir);
    if (relay !== undefined) {
      renameSync(stagedFile, join(dir, PROGRAM));
      files.write(stagedFile, relay);
      chmodSync(stagedFile, 0o755);
    }
    const { ino: inode } = statSync(stagedFile);
    const entries = names.map((name) => ({ name, saved: saveOriginal(dir, name, previousManifest) }));
    const others = keepEarlierEntries(dir, names, previousManifest);
    // Write the manifest first, so that an interrupted installation can be undone.
    writeManifest(files, dir, { version: 1, inode, entries: [...entries, ...others] });
    for (const { name } of [...entries, ...others]) replaceWithLink(stagedFile, join(dir, name));
    // DC/OS replaces and deletes its package directories as a whole, and has the plugins that Mesos needs.
    const isDcosPackage = realpathSync(dir).startsWith("/opt/mesosphere/");
    if (!isDcosPackage) moveBackupsOut(dir);
    const provided = (isDcosPackage || relay === undefined ? ["loopback"] : REFERENCE_PLUGINS)
      .filter((name) => ![...entries, ...others].some((entry) => entry.name === name))
      .map((name): InstallStep => {
        const path = join(dir, name);
        const isFree = lstatSync(path, { throwIfNoEntry: false }) === undefined;
        if (!isFree && !isOwnFile(path, previousManifest)) return { name, did: "left alone" };
        // `cp` writes into an existing file, so a later copy of the reference plugin must not reach the other names.
        replaceWithLink(stagedFile, path, relay === undefined ? linkSync : copyFileSync);
        return { name, did: "installed" };
      });
    const describe = ({ name, saved }: Manifest["entries"][number]): InstallStep => ({
      name,
      did: saved ? "installed, original saved" : "installed",
    });
    return [...entries.map(describe), ...provided];
  } finally {
    rmSync(stagedFile, { force: true });
  }
}

/** Returns the entries that an installation of other `names` updates, and deletes the backups of the rest. */
function keepEarlierEntries(
  dir: string,
  names: readonly string[],
  manifest: Manifest | undefined,
): Manifest["entries"] {
  return (manifest?.entries ?? []).filter(({ name, saved }) => {
    if (names.includes(name) || isUnrequestedEntry({ name, saved })) return false;
    if (!isReplacedByOther(dir, name, manifest)) return true;
    rmSync(innerBackupPath(dir, name), { force: true });
    return false;
  });
}

/** Returns true for a file that an installation or the package has put into the plugin directory. */
function isOwnFile(path: string, manifest: Manifest | undefined): boolean {
  const file = lstatSync(path, { throwIfNoEntry: false });
  if (file === undefined || !file.isFile()) return false;
  return file.ino === manifest?.inode || (file.size < MAX_RELAY_BYTES && readText(path)?.includes(PROGRAM) === true);
}

function isReplacedByOther(dir: string, name: string, manifest: Manifest | undefined): boolean {
  const path = join(dir, name);
  return existsSync(path) && !isOwnFile(path, manifest) && !isOriginal(dir, name);
}

/** Lists the reference names that dcos-net has filled without replacing a file. */
export function listProvidedPlugins(dir: string): string[] {
  const manifest = readManifest(dir);
  return REFERENCE_PLUGINS.filter(
    (name) => !manifest?.entries.some((entry) => entry.name === name) && isOwnFile(join(dir, name), manifest),
  );
}

/** Returns the names at which another program's plugin is installed. */
export function listForeignPlugins(dir: string, names: readonly string[]): string[] {
  const ownInode = readManifest(dir)?.inode;
  return names.filter((name) => {
    const path = join(dir, name);
    return existsSync(path) && statSync(path).ino !== ownInode && !PACKAGED_PROGRAM.test(realpathSync(path));
  });
}

/** Returns the files of a complete installation that are missing, were replaced or are not executable. */
export function listMissingPlugins(dir: string): string[] {
  const ownInode = readManifest(dir)?.inode;
  return [...OWN_PLUGINS, ...(builtInRelay() === undefined ? [] : [PROGRAM])].filter((name) => {
    const file = statSync(join(dir, name), { throwIfNoEntry: false });
    return file === undefined || (file.mode & 0o100) === 0 || (name !== PROGRAM && file.ino !== ownInode);
  });
}

export function isInstalled(dir: string): boolean {
  return existsSync(join(dir, MANIFEST));
}

/**
 * Removes the installed plugins and restores the backups. Skips plugins that another program has since replaced. Throws
 * a NetError `not-found` if `dir` has no installation.
 */
export function uninstallPlugins(dir: string): InstallStep[] {
  const manifest = readManifest(dir);
  if (manifest === undefined) {
    throw new NetError("not-found", {
      tried: `uninstall from ${dir}`,
      reason: `the manifest ${MANIFEST} does not exist`,
      remedy: "specify the installation directory with --dir",
    });
  }
  moveBackupsIn(dir);
  const steps = manifest.entries.map(({ name, saved }): InstallStep => {
    const path = join(dir, name);
    if (isReplacedByOther(dir, name, manifest)) {
      rmSync(innerBackupPath(dir, name), { force: true });
      return { name, did: "left alone" };
    }
    // The backup may be missing. If the original plugin was a link from the dcos-net package, removing the package
    // deletes the backup too.
    if (saved && lstatSync(innerBackupPath(dir, name), { throwIfNoEntry: false }) !== undefined) {
      renameSync(innerBackupPath(dir, name), path);
      // After an interrupted installation, both names may refer to the original. rename(2) then does nothing.
      rmSync(innerBackupPath(dir, name), { force: true });
      return { name, did: "original put back" };
    }
    rmSync(path, { force: true });
    return { name, did: "removed" };
  });
  // If the package's plugins are back, the package still provides the reference names.
  const main = join(dir, "dcos");
  const isPackaged = existsSync(main) && PACKAGED_PROGRAM.test(realpathSync(main));
  for (const name of isPackaged ? [] : listProvidedPlugins(dir)) {
    rmSync(join(dir, name));
    steps.push({ name, did: "removed" });
  }
  removeUnfinished(dir);
  rmSync(join(dir, PROGRAM), { force: true });
  rmSync(join(dir, MANIFEST));
  return steps;
}

/** Removes temporary files left by killed installations. Each can be as large as the executable. */
function removeUnfinished(dir: string): void {
  const managedNames: readonly string[] = [".dcos-net", MANIFEST, ...PLUGIN_NAMES];
  for (const file of readdirSync(dir)) {
    const [, name = "", pid] = /^(.+)\.(\d+)\.tmp$/.exec(file) ?? [];
    if (managedNames.includes(name) && identifyProcess(Number(pid)) === undefined)
      rmSync(join(dir, file), { force: true });
  }
}

/** Backs up another program's plugin with a hard link. Returns true if a backup exists. */
function saveOriginal(dir: string, name: string, previousManifest: Manifest | undefined): boolean {
  const path = join(dir, name);
  const entry = previousManifest?.entries.find((candidate) => candidate.name === name);
  if (!existsSync(path)) return entry?.saved ?? false;
  if (isOwnFile(path, previousManifest)) return entry?.saved ?? false;
  rmSync(innerBackupPath(dir, name), { force: true });
  linkSync(path, innerBackupPath(dir, name));
  return true;
}

function isOriginal(dir: string, name: string): boolean {
  const saved = innerBackupPath(dir, name);
  return existsSync(saved) && statSync(saved).ino === statSync(join(dir, name)).ino;
}

function replaceWithLink(stagedFile: string, path: string, link: (from: string, to: string) => void = linkSync): void {
  const temporary = `${path}.${process.pid}.tmp`;
  rmSync(temporary, { force: true });
  link(stagedFile, temporary);
  renameSync(temporary, path);
  // rename(2) does nothing if both names refer to the same file.
  rmSync(temporary, { force: true });
}

function readManifest(dir: string): Manifest | undefined {
  if (!isInstalled(dir)) return undefined;
  const path = join(dir, MANIFEST);
  try {
    const manifest = JSON.parse(readText(path) ?? "") as Manifest;
    if (manifest.version === 1 && Array.isArray(manifest.entries)) return manifest;
    throw new Error("unknown manifest format");
  } catch (error) {
    throw new NetError("invalid", {
      tried: `read ${path}`,
      reason: messageOf(error),
      remedy:
        "remove the dcos-net plugins and this file manually; each plugin that dcos-net replaced is saved in ../.DIRECTORY.dcos-net-saved, or in the same directory as .NAME.dcos-net-saved",
    });
  }
}

function writeManifest(files: Files, dir: string, manifest: Manifest): void {
  files.replace(join(dir, MANIFEST), `${JSON.stringify(manifest, null, 2)}\n`, 0o644);
}
