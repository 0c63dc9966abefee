import { closeSync, constants, fstatSync, openSync, readSync } from "node:fs";
import { NetError } from "../error.ts";

/** Default maximum file size in bytes. */
const LIMIT = 16 << 20;
const CHUNK = 64 << 10;
/** Maximum total wait for data from a pipe. */
const WAIT_MS = 5000;
const POLL_MS = 10;

/**
 * Reads a user-supplied file with bounded time and memory, or returns undefined if it is missing. Throws a NetError for
 * directories, devices, named pipes and files larger than `limit` bytes. Inherited pipes, such as a shell's
 * `<(command)`, are accepted with a timeout of `WAIT_MS`.
 */
export function readTextFile(path: string, limit = LIMIT): Uint8Array | undefined {
  let descriptor: number;
  try {
    // Without O_NONBLOCK, opening a named pipe blocks until it has a writer.
    descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch (error) {
    if (isCode(error, "ENOENT") || isCode(error, "ENOTDIR")) return undefined;
    throw systemError(path, error);
  }
  try {
    const stat = fstatSync(descriptor);
    const isOwnPipe = stat.isFIFO() && /^\/(?:dev|proc\/(?:self|\d+))\/(?:fd\/\d+|stdin)$/.test(path);
    if (!stat.isFile() && !isOwnPipe)
      throw invalidFileError(path, `the path is a ${describeFileType(stat)}`, "specify a regular file");
    return readAll(descriptor, path, limit);
  } catch (error) {
    throw error instanceof NetError ? error : systemError(path, error);
  } finally {
    closeSync(descriptor);
  }
}

/** Like {@link readTextFile}, but decodes the content as UTF-8. */
export function readText(path: string, limit?: number): string | undefined {
  const bytes = readTextFile(path, limit);
  return bytes === undefined ? undefined : new TextDecoder().decode(bytes);
}

/** Reads the last lines of a potentially large file, such as a log. Returns undefined if it cannot be opened. */
export function readLastLines(path: string, lines: number): string[] | undefined {
  let descriptor: number;
  try {
    descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch {
    return undefined;
  }
  try {
    const end = new Uint8Array(CHUNK);
    const count = readSync(descriptor, end, 0, CHUNK, Math.max(0, fstatSync(descriptor).size - CHUNK));
    return new TextDecoder().decode(end.subarray(0, count)).trimEnd().split("\n").slice(-lines);
  } finally {
    closeSync(descriptor);
  }
}

/** Periodic checks read many files of one line, for which clearing a new buffer would cost more than the read. */
let readBuffer: Uint8Array | undefined;

function readAll(descriptor: number, path: string, limit: number): Uint8Array {
  const parts: Uint8Array[] = [];
  let length = 0;
  readBuffer ??= new Uint8Array(CHUNK);
  for (let waited = 0; ;) {
    const count = tryRead(descriptor, readBuffer);
    if (count === 0) return Buffer.concat(parts, length);
    if (count === undefined) {
      if (waited >= WAIT_MS)
        throw invalidFileError(
          path,
          `timed out after waiting ${WAIT_MS / 1000} s for the pipe`,
          "specify a regular file",
        );
      Bun.sleepSync(POLL_MS);
      waited += POLL_MS;
      continue;
    }
    parts.push(readBuffer.slice(0, count));
    length += count;
    if (length > limit)
      throw invalidFileError(path, `the file is larger than ${limit} bytes`, "check that you specified the right file");
  }
}

/** Returns undefined if no data is available yet. */
function tryRead(descriptor: number, into: Uint8Array): number | undefined {
  try {
    return readSync(descriptor, into);
  } catch (error) {
    if (isCode(error, "EAGAIN")) return undefined;
    throw error;
  }
}

function describeFileType(stat: ReturnType<typeof fstatSync>): string {
  if (stat.isDirectory()) return "directory";
  if (stat.isFIFO()) return "named pipe";
  return stat.isSocket() ? "socket" : "device";
}

function isCode(error: unknown, code: string): boolean {
  return error instanceof Error && "code" in error && error.code === code;
}

function invalidFileError(path: string, reason: string, remedy: string): NetError {
  return new NetError("invalid", { tried: `read ${path}`, reason, remedy });
}

function systemError(path: string, cause: unknown): NetError {
  const errno = cause instanceof Error && "code" in cause ? String(cause.code) : "EIO";
  const isDenied = errno === "EACCES" || errno === "EPERM";
  return new NetError(isDenied ? "permission" : "io", {
    tried: `read ${path}`,
    reason: isDenied ? "permission denied" : errno,
    errno,
    cause,
  });
}
