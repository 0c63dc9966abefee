import type { Files } from "./files.ts";

/**
 * Replaces a file atomically and durably, creating parent directories as needed. A power failure leaves either the old
 * or the new content. Once the promise resolves, the new content is on disk. Only one process may replace a given file
 * at a time. `prepare` can change the new file's metadata before it becomes visible.
 */
export async function replaceDurably(
  files: Files,
  path: string,
  content: string | Uint8Array,
  mode = 0o600,
  prepare?: (temporaryPath: string) => void,
): Promise<void> {
  const temporaryPath = `${path}.part`;
  const directory = parentDirectory(path);
  files.makeDirectory(directory, 0o700);
  try {
    // A leftover temporary file could be a hard link to the target.
    files.remove(temporaryPath);
    files.create(temporaryPath, content, mode);
    prepare?.(temporaryPath);
    // Flush first, or the rename could reach the disk without the content.
    await files.flush(temporaryPath);
    // Newly created parent directories must also reach the disk, or the file is lost with them.
    if (files.stat(path) === undefined) await flushAncestors(files, directory);
    files.rename(temporaryPath, path);
  } catch (error) {
    files.remove(temporaryPath);
    throw error;
  }
  await files.flush(directory);
}

async function flushAncestors(files: Files, directory: string): Promise<void> {
  for (let child = directory; child !== "/" && child !== ".";) {
    child = parentDirectory(child);
    await files.flush(child);
  }
}

function parentDirectory(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash < 0 ? "." : path.slice(0, slash) || "/";
}
