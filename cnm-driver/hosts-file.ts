import { closeSync, constants, fstatSync, ftruncateSync, openSync, readSync, writeSync } from "node:fs";

/** The container can write to the file, so it can have any size and content. */
const MAX_BYTES = 1 << 18;
/** The container can also hold a lease on the file, which would block an ordinary open. */
const FLAGS = constants.O_RDWR | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/**
 * Edits the lines of a container's hosts file, unless it is oversized or not a regular file. The file is changed in
 * place, because the container has a bind mount of it. `path` must be in a directory that only Docker can change.
 */
export function editHostsFile(path: string, edit: (lines: readonly string[]) => readonly string[]): void {
  const descriptor = openSync(path, FLAGS);
  try {
    const stat = fstatSync(descriptor);
    if (!stat.isFile() || stat.size > MAX_BYTES) return;
    const buffer = Buffer.alloc(stat.size);
    // Latin-1 preserves every byte.
    const before = buffer.toString("latin1", 0, readSync(descriptor, buffer, 0, buffer.length, 0));
    const after = edit(before.split("\n")).join("\n");
    if (after === before) return;
    writeSync(descriptor, after, 0, "latin1");
    ftruncateSync(descriptor, after.length);
  } finally {
    closeSync(descriptor);
  }
}
