import {
  closeSync,
  existsSync,
  fchmodSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";
import { messageOf, NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";

/** A change of one project file. Content is Latin-1 text, or undefined if the file is absent. */
export interface FileEdit {
  readonly path: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
  /** Set if the file's directory exists only for such files, and is created and removed with them. */
  readonly ownsDirectory?: boolean;
}

export function readLatin1(path: string): string | undefined {
  const bytes = readTextFile(path);
  return bytes && Buffer.from(bytes).toString("latin1");
}

/** Applies the edits in order and then runs `finish`. If a step fails, restores the files and rethrows. */
export async function applyEdits(edits: readonly FileEdit[], finish: () => Promise<void>): Promise<void> {
  const applied: FileEdit[] = [];
  try {
    for (const edit of edits) {
      setContent(edit, edit.after);
      applied.unshift(edit);
    }
    await finish();
  } catch (error) {
    for (const edit of applied) setContent(edit, edit.before);
    throw error;
  }
}

function setContent({ path, ownsDirectory }: FileEdit, content: string | undefined): void {
  const directory = dirname(path);
  try {
    if (ownsDirectory) mkdirSync(directory, { recursive: true });
    if (content === undefined) rmSync(path, { force: true });
    else replace(existsSync(path) ? realpathSync(path) : path, Buffer.from(content, "latin1"));
    if (ownsDirectory && readdirSync(directory).length === 0) rmdirSync(directory);
  } catch (cause) {
    const isDenied = cause instanceof Error && "code" in cause && ["EACCES", "EPERM"].includes(String(cause.code));
    throw new NetError(isDenied ? "permission" : "io", { tried: `change ${path}`, reason: messageOf(cause), cause });
  }
}

/** Replaces a file atomically. Keeps the owner and mode, because `.env` files contain secrets. */
function replace(path: string, content: Uint8Array): void {
  const previous = statSync(path, { throwIfNoEntry: false });
  const temporary = `${path}.dcos-net.part`;
  rmSync(temporary, { force: true });
  const descriptor = openSync(temporary, "wx", previous === undefined ? 0o666 : 0o600);
  try {
    writeFileSync(descriptor, content);
    if (previous !== undefined) {
      const { uid, gid } = fstatSync(descriptor);
      if (uid !== previous.uid || gid !== previous.gid) fchownSync(descriptor, previous.uid, previous.gid);
      fchmodSync(descriptor, previous.mode & 0o777);
    }
    fsyncSync(descriptor);
    renameSync(temporary, path);
  } finally {
    closeSync(descriptor);
    rmSync(temporary, { force: true });
  }
}
