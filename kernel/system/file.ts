import { hasErrno, NetError, tryOr } from "../../lib/error.ts";
import { cString, equalBytes, fromCString } from "../../lib/formats/bytes.ts";
import { isStorageError, STORAGE_ERRORS } from "../../lib/storage/errors.ts";
import type { FileLock, FileStat, Files } from "../../lib/storage/files.ts";
import { errnoName, namedErrnoError } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";
import { statAt } from "./stat.ts";

/** AT_FDCWD is −100 (linux/fcntl.h). The kernel reads only the low 32 bits. */
const AT_FDCWD = 0xffffff9c;
const AT_REMOVEDIR = 0x200;
const AT_SYMLINK_NOFOLLOW = 0x100;
const O_WRONLY = 0o1;
const O_RDWR = 0o2;
const O_CREAT = 0o100;
const O_EXCL = 0o200;
const O_TRUNC = 0o1000;
const O_APPEND = 0o2000;
const O_NONBLOCK = 0o4000;
const O_CLOEXEC = 0o2000000;
/** This value differs between x86-64 and arm64 (asm/fcntl.h). */
const O_DIRECTORY = process.arch === "arm64" ? 0o40000 : 0o200000;
const LOCK_EX = 2;
const LOCK_NB = 4;
const F_WRLCK = 1;
const F_OFD_SETLK = 37;
const ENOENT = 2;
const EAGAIN = 11;
const EEXIST = 17;
const ENOTDIR = 20;
const EROFS = 30;

const READ_LIMIT = 16 << 20;
/** Initial read buffer size. Most files are a single line, and a larger buffer takes longer to zero. */
const CHUNK = 4 << 10;
const utf8 = new TextEncoder();

function fileError(errno: number, tried: string): NetError {
  const name = errnoName(errno);
  return namedErrnoError(name, { tried, reason: STORAGE_ERRORS[name] ?? "" });
}

/** Opens `path` and returns a descriptor, or a negated errno. */
function open(path: string, flags: number, mode = 0): number {
  return trySystemCall("openat", AT_FDCWD, cString(path), flags | O_CLOEXEC, mode);
}

function openOrThrow(tried: string, path: string, flags: number, mode = 0): number {
  const descriptor = open(path, flags, mode);
  if (descriptor < 0) throw fileError(-descriptor, `${tried} ${path}`);
  return descriptor;
}

/** Runs `action` and closes `descriptor`, even if `action` throws. */
function withDescriptor<T>(descriptor: number, action: () => T): T {
  try {
    return action();
  } finally {
    trySystemCall("close", descriptor);
  }
}

function toBytes(content: string | Uint8Array): Uint8Array {
  return typeof content === "string" ? utf8.encode(content) : content;
}

/** Reads until end of file. Throws `invalid` if the content exceeds `limit` bytes. */
export function readAll(descriptor: number, what: string, limit: number): Uint8Array {
  let buffer = new Uint8Array(Math.min(CHUNK, limit + 1));
  let length = 0;
  for (;;) {
    const count = systemCall(`read ${what}`, "read", descriptor, buffer.subarray(length), buffer.length - length);
    if (count === 0) return buffer.subarray(0, length);
    length += count;
    if (length > limit)
      throw new NetError("invalid", { tried: `read ${what}`, reason: `the content is larger than ${limit} bytes` });
    if (length === buffer.length) {
      const larger = new Uint8Array(Math.min(buffer.length * 4, limit + 1));
      larger.set(buffer);
      buffer = larger;
    }
  }
}

/** Writes all bytes, continuing after short writes. */
export function writeAll(descriptor: number, what: string, content: string | Uint8Array): void {
  let rest = toBytes(content);
  while (rest.length > 0) {
    const count = trySystemCall("write", descriptor, rest, rest.length);
    if (count < 0) throw fileError(-count, `write ${what}`);
    rest = rest.subarray(count);
  }
}

function writeNew(path: string, flags: number, content: string | Uint8Array, mode: number): void {
  const descriptor = openOrThrow("write", path, O_WRONLY | O_CREAT | flags, mode);
  withDescriptor(descriptor, () => writeAll(descriptor, path, content));
}

/**
 * Overwrites the file and then truncates it to the new length. Opening with O_TRUNC takes 0.6 ms, ten times as long,
 * because ext4 then frees the old blocks and flushes the new blocks on close.
 */
function write(path: string, content: string | Uint8Array, mode = 0o600): void {
  const descriptor = openOrThrow("write", path, O_WRONLY | O_CREAT, mode);
  const bytes = toBytes(content);
  withDescriptor(descriptor, () => {
    writeAll(descriptor, path, bytes);
    systemCall(`truncate ${path}`, "ftruncate", descriptor, bytes.length);
  });
}

function read(path: string, limit = READ_LIMIT): Uint8Array | undefined {
  // O_NONBLOCK prevents a hang if the path is a named pipe without a writer.
  const descriptor = open(path, O_NONBLOCK);
  if (descriptor === -ENOENT || descriptor === -ENOTDIR) return undefined;
  if (descriptor < 0) throw fileError(-descriptor, `read ${path}`);
  return withDescriptor(descriptor, () => readAll(descriptor, path, limit));
}

function create(path: string, content: string | Uint8Array, mode = 0o600): boolean {
  const descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL, mode);
  if (descriptor === -EEXIST) return false;
  if (descriptor < 0) throw fileError(-descriptor, `create ${path}`);
  try {
    withDescriptor(descriptor, () => writeAll(descriptor, path, content));
  } catch (error) {
    // A full disk still has room for an empty file, which would look like a lease or a backup.
    unlink(path, 0);
    throw error;
  }
  return true;
}

/** The temporary name includes the PID so that concurrent writers do not collide. */
function replace(path: string, content: string | Uint8Array, mode = 0o600): void {
  const temporary = `${path}.${process.pid}.tmp`;
  try {
    writeNew(temporary, O_TRUNC, content, mode);
    rename(temporary, path);
  } catch (error) {
    unlink(temporary, 0);
    const present = isStorageError(error) ? tryOr(() => read(path), undefined) : undefined;
    if (present === undefined || !equalBytes(present, toBytes(content))) throw error;
  }
}

function rename(from: string, to: string): void {
  systemCall(`replace ${to}`, "renameat", AT_FDCWD, cString(from), AT_FDCWD, cString(to));
}

/**
 * Uses the fsync of node:fs, loaded on first use, because that function runs on another thread. Flushing to a busy disk
 * can take seconds.
 */
async function flush(path: string): Promise<void> {
  const descriptor = openOrThrow("flush", path, 0);
  try {
    const { fsync } = await import("node:fs");
    const { promise, resolve } = Promise.withResolvers<NodeJS.ErrnoException | null>();
    fsync(descriptor, resolve);
    const error = await promise;
    // Some file systems do not support fsync on directories.
    if (error === null || error.code === "EINVAL") return;
    throw namedErrnoError(error.code ?? error.message, { tried: `flush ${path} to the disk` });
  } finally {
    trySystemCall("close", descriptor);
  }
}

function unlink(path: string, flags: number): number {
  return trySystemCall("unlinkat", AT_FDCWD, cString(path), flags);
}

function removeWith(flags: number): (path: string) => boolean {
  return (path) => {
    const result = unlink(path, flags);
    if (result === -ENOENT || result === -ENOTDIR) return false;
    // The kernel checks the mount before it looks up the name.
    if (result === -EROFS && stat(path) === undefined) return false;
    if (result < 0) throw fileError(-result, `remove ${path}`);
    return true;
  };
}

/** Holds about 1,000 directory entries. */
const LIST_BUFFER = 32 << 10;
let listBuffer: Uint8Array | undefined;

/** Uses getdents64(2). In struct linux_dirent64, the record length is at offset 16 and the name at offset 19. */
function list(path: string): string[] {
  const descriptor = open(path, O_DIRECTORY);
  if (descriptor === -ENOENT) return [];
  if (descriptor < 0) throw fileError(-descriptor, `list ${path}`);
  return withDescriptor(descriptor, () => {
    const names: string[] = [];
    listBuffer ??= new Uint8Array(LIST_BUFFER);
    const buffer = listBuffer;
    const view = new DataView(buffer.buffer);
    for (;;) {
      const length = systemCall(`list ${path}`, "getdents64", descriptor, buffer, buffer.length);
      if (length === 0) return names;
      for (let offset = 0; offset < length;) {
        const size = view.getUint16(offset + 16, true);
        const name = fromCString(buffer.subarray(offset + 19, offset + size));
        if (name !== "." && name !== "..") names.push(name);
        offset += size;
      }
    }
  });
}

function makeDirectory(path: string, mode = 0o755): void {
  const result = trySystemCall("mkdirat", AT_FDCWD, cString(path), mode);
  if (result >= 0 || result === -EEXIST) return;
  const slash = path.lastIndexOf("/");
  if (result !== -ENOENT || slash <= 0) throw fileError(-result, `create directory ${path}`);
  makeDirectory(path.slice(0, slash), mode);
  makeDirectory(path, mode);
}

function stat(path: string): FileStat | undefined {
  const result = statAt(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW);
  if (typeof result !== "number") return result;
  if (result === -ENOENT || result === -ENOTDIR) return undefined;
  throw fileError(-result, `stat ${path}`);
}

/** As a tv_nsec value, leaves the timestamp unchanged (linux/stat.h). */
const UTIME_OMIT = 0x3ffffffen;

function touch(path: string, modifiedNs: bigint): void {
  const times = BigInt64Array.of(0n, UTIME_OMIT, modifiedNs / 1_000_000_000n, modifiedNs % 1_000_000_000n);
  systemCall(
    `set the modification time of ${path}`,
    "utimensat",
    AT_FDCWD,
    cString(path),
    new Uint8Array(times.buffer),
    0,
  );
}

/**
 * Delay between lock attempts. A lock is held for 1 to 2 ms. With a shorter delay, 30 waiters use so much CPU time that
 * they slow down the lock holder.
 */
const LOCK_RETRY_MS = 3;

function lock(path: string, waitMs: number): FileLock {
  return pollForLock(path, waitMs, (descriptor) => trySystemCall("flock", descriptor, LOCK_EX | LOCK_NB));
}

/** Before Linux 3.15, which has no OFD locks, offsets share this many lock files. */
const FALLBACK_LOCK_FILES = 1024;

/** Builds a struct flock (asm-generic/fcntl.h): type, whence, start, length and PID. OFD locks require PID 0. */
function lockByte(path: string, offset: number, waitMs: number): FileLock {
  const range = new BigInt64Array([BigInt(F_WRLCK), BigInt(offset), 1n, 0n]);
  const request = new Uint8Array(range.buffer);
  try {
    return pollForLock(path, waitMs, (descriptor) => trySystemCall("fcntl", descriptor, F_OFD_SETLK, request));
  } catch (error) {
    if (!hasErrno(error, "EINVAL")) throw error;
    // POSIX record locks are no substitute: closing any descriptor of the file releases all locks of the process.
    return lock(`${path}.${offset % FALLBACK_LOCK_FILES}`, waitMs);
  }
}

/**
 * Polls for the lock, because blocking lock calls have no timeout and could hang the container runtime. `attempt`
 * returns a negative errno on failure.
 */
function pollForLock(path: string, waitMs: number, attempt: (descriptor: number) => number): FileLock {
  let descriptor = open(path, O_RDWR | O_CREAT, 0o600);
  // flock(2) needs write access only on NFS.
  if (descriptor === -EROFS && stat(path) !== undefined) descriptor = open(path, 0);
  if (descriptor < 0) throw fileError(-descriptor, `lock ${path}`);
  for (let waited = 0; ; waited += LOCK_RETRY_MS) {
    const result = attempt(descriptor);
    if (result >= 0) break;
    if (result === -EAGAIN && waited < waitMs) {
      Bun.sleepSync(LOCK_RETRY_MS);
      continue;
    }
    trySystemCall("close", descriptor);
    if (result !== -EAGAIN) throw fileError(-result, `lock ${path}`);
    throw new NetError("busy", {
      tried: `lock ${path}`,
      reason: `another process has held the lock for more than ${waitMs} ms`,
      remedy: `find the process with: fuser ${path}`,
    });
  }
  let held = true;
  return {
    release() {
      if (held) trySystemCall("close", descriptor);
      held = false;
    },
  };
}

/** File access through direct system calls. Loading node:fs would add 1 ms to the startup of every CNI call. */
export const linuxFiles: Files = {
  read,
  write,
  create,
  replace,
  rename,
  flush,
  append: (path, content, mode = 0o600) => writeNew(path, O_APPEND, content, mode),
  overwriteStart: (path, content) => writeNew(path, 0, content, 0o600),
  remove: removeWith(0),
  removeDirectory: removeWith(AT_REMOVEDIR),
  list,
  makeDirectory,
  stat,
  touch,
  lock,
  lockByte,
};
