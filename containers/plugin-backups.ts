import { existsSync, lstatSync, mkdirSync, readdirSync, realpathSync, renameSync, rmdirSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { PLUGIN_NAMES } from "../cni/names.ts";
import { tryOr } from "../lib/error.ts";

// Nomad runs every file in the plugin directory, so backups rest in a directory beside it. They are inside only during
// an installation or a removal.

export function innerBackupPath(dir: string, name: string): string {
  return join(dir, `.${name}.dcos-net-saved`);
}

export function backupDirectory(dir: string): string {
  const real = realpathSync(dir);
  return join(dirname(real), `.${basename(real)}.dcos-net-saved`);
}

export function listInnerBackups(dir: string): string[] {
  return PLUGIN_NAMES.filter((name) => lstatSync(innerBackupPath(dir, name), { throwIfNoEntry: false }) !== undefined);
}

function hasOuterBackups(dir: string): boolean {
  // In a parent such as /tmp, another user could have created the directory to supply a plugin.
  const found = existsSync(dir) ? lstatSync(backupDirectory(dir), { throwIfNoEntry: false }) : undefined;
  return found?.isDirectory() === true && [0, process.geteuid?.()].includes(found.uid);
}

/** A backup stays inside if the parent directory is read-only or on another file system. */
export function moveBackupsOut(dir: string): void {
  const outer = backupDirectory(dir);
  for (const name of listInnerBackups(dir))
    tryOr(() => {
      mkdirSync(outer, { recursive: true, mode: 0o755 });
      if (hasOuterBackups(dir)) renameSync(innerBackupPath(dir, name), join(outer, name));
    }, undefined);
  removeIfEmpty(outer);
}

/** If both places have a backup, the inner one is newer, because each installation starts by moving them in. */
export function moveBackupsIn(dir: string): void {
  if (!hasOuterBackups(dir)) return;
  const [outer, inner] = [backupDirectory(dir), listInnerBackups(dir)];
  for (const name of readdirSync(outer)) {
    if (inner.includes(name)) rmSync(join(outer, name));
    else renameSync(join(outer, name), innerBackupPath(dir, name));
  }
  removeIfEmpty(outer);
}

function removeIfEmpty(directory: string): void {
  tryOr(() => rmdirSync(directory), undefined);
}
