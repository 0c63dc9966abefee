import { chmodSync, chownSync, existsSync, realpathSync, statSync } from "node:fs";
import { tryOr } from "../../lib/error.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";

/** Returns the file behind a symbolic link, so that replacing the content keeps the link. */
export function followLink(path: string): string {
  return existsSync(path) ? realpathSync(path) : path;
}

/** Returns the permission bits, or undefined if the file does not exist. */
export function readMode(path: string): number | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  return stat && stat.mode & 0o777;
}

/**
 * Durably replaces a file that the operator maintains. Follows a symbolic link, and keeps the file's owner and, by
 * default, its mode.
 */
export async function replaceOperatorFile(
  files: Files,
  path: string,
  content: string | Uint8Array,
  mode = readMode(path) ?? 0o600,
): Promise<void> {
  const target = followLink(path);
  const owner = statSync(target, { throwIfNoEntry: false });
  await replaceDurably(files, target, content, mode, (temporaryPath) => {
    // The umask has restricted the mode.
    chmodSync(temporaryPath, mode);
    // The agent's unit does not grant CAP_CHOWN.
    if (owner !== undefined) tryOr(() => chownSync(temporaryPath, owner.uid, owner.gid), undefined);
  });
}
