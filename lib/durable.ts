import type { Files } from "./files.ts";

/**
 * Replaces a file atomically and durably, creating parent directories as needed. A power failure leaves either the old
 * or the new content, and always the new content once the promise resolves. Only one process may replace a given file
 * at a time.
 */
export async function replaceDurably(
  files: Files,
  path: string,
  content: string | Uint8Array,
  mode = 0o600,
): Promise<void> {
  const part = `${path}.part`;
  const folder = folderOf(path);
  files.makeDirectory(folder, 0o700);
  try {
    // A leftover temporary file could be a hard link to the target.
    files.remove(part);
    files.create(part, content, mode);
    // Flush first, or the rename could reach the disk without the content.
    await files.flush(part);
    // Newly created parent directories must also reach the disk, or the file is lost with them.
    if (files.stat(path) === undefined) await flushFoldersAbove(files, folder);
    files.rename(part, path);
  } catch (error) {
    files.remove(part);
    throw error;
  }
  await files.flush(folder);
}

async function flushFoldersAbove(files: Files, folder: string): Promise<void> {
  for (let child = folder; child !== "/" && child !== "."; ) {
    child = folderOf(child);
    await files.flush(child);
  }
}

function folderOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash < 0 ? "." : path.slice(0, slash) || "/";
}
