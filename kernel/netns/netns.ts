import { NetError } from "../../lib/error.ts";
import { cString } from "../../lib/formats/bytes.ts";
import type { OpenNetns } from "../links/link.ts";
import { errnoError } from "../system/errno.ts";
import { systemCall, trySystemCall } from "../system/ffi.ts";
import { linuxFiles, writeAll } from "../system/file.ts";
import { statAt } from "../system/stat.ts";
import { threadPath } from "../system/thread.ts";

/** Constants from linux/sched.h, linux/fcntl.h, linux/mount.h and linux/nsfs.h. */
const CLONE_NEWNET = 0x40000000;
const AT_FDCWD = 0xffffff9c;
const AT_EMPTY_PATH = 0x1000;
const O_NONBLOCK = 0o4000;
const O_CLOEXEC = 0o2000000;
const MS_BIND = 0x1000;
const MNT_DETACH = 2;
const NS_GET_NSTYPE = 0xb703;
const ENOENT = 2;
const ENOTDIR = 20;
const EINVAL = 22;
const ENOTTY = 25;

/**
 * Opens a namespace. Returns undefined if the path is missing or is not a network namespace. O_NONBLOCK prevents a hang
 * if the path is a named pipe.
 */
export function openNetns(path: string): OpenNetns | undefined {
  return openIf(path, isNetns);
}

function isNetns(descriptor: number): boolean {
  const type = trySystemCall("ioctl", descriptor, NS_GET_NSTYPE, 0);
  if (type !== -ENOTTY) return type === CLONE_NEWNET;
  // Before Linux 4.11, only setns reveals the type. The kernel checks the type before the caller's permission.
  const original = openCurrentNetns();
  const result = trySystemCall("setns", descriptor, CLONE_NEWNET);
  if (result === 0) enterOrAbort(original);
  original.close();
  return result !== -EINVAL;
}

function openIf(path: string, isAccepted: (descriptor: number) => boolean): OpenNetns | undefined {
  const descriptor = trySystemCall("openat", AT_FDCWD, cString(path), O_CLOEXEC | O_NONBLOCK, 0);
  if (descriptor === -ENOENT || descriptor === -ENOTDIR) return undefined;
  if (descriptor < 0) throw errnoError(-descriptor, { tried: `open network namespace ${path}` });
  if (!isAccepted(descriptor)) {
    trySystemCall("close", descriptor);
    return undefined;
  }
  let open = true;
  return {
    path,
    id: readNetnsId(descriptor, path),
    descriptor,
    close() {
      if (open) trySystemCall("close", descriptor);
      open = false;
    },
    [Symbol.dispose]() {
      this.close();
    },
  };
}

/** Opens the calling thread's namespace. */
export function openCurrentNetns(): OpenNetns {
  const path = threadPath("ns/net");
  const netns = openIf(path, () => true);
  if (netns === undefined) {
    throw new NetError("unavailable", {
      tried: `open ${path}`,
      reason: "the file does not exist",
      remedy: "mount /proc",
    });
  }
  return netns;
}

function readNetnsId(descriptor: number, path: string): string {
  const status = statAt(descriptor, "", AT_EMPTY_PATH);
  if (typeof status === "number") throw errnoError(-status, { tried: `identify network namespace ${path}` });
  return `${status.device >> 32n}:${status.device & 0xffffffffn}:${status.inode}`;
}

/** The thread's current namespace. It is cached because every namespace switch must restore it afterwards. */
let current: OpenNetns | undefined;

/**
 * Runs `action` inside `netns` and always restores the previous namespace. `action` must be synchronous, because code
 * after an await would run in the wrong namespace.
 */
export function inNetns<T>(netns: OpenNetns, action: () => T): T {
  current ??= openCurrentNetns();
  const original = current;
  if (original.id === netns.id) return action();
  systemCall(`enter network namespace ${netns.path}`, "setns", netns.descriptor, CLONE_NEWNET);
  current = netns;
  try {
    return action();
  } finally {
    restoreNetns(original);
  }
}

function restoreNetns(original: OpenNetns): void {
  enterOrAbort(original);
  current = original;
}

/**
 * Returns the thread to `original`. Aborts the process on failure, because continuing would configure the wrong
 * namespace.
 */
function enterOrAbort(original: OpenNetns): void {
  const result = trySystemCall("setns", original.descriptor, CLONE_NEWNET);
  if (result < 0) {
    const { message } = errnoError(-result, { tried: `return to network namespace ${original.path}` });
    writeAll(2, "standard error", `${message}\n`);
    process.abort();
  }
}

/** Runs `action` in a new namespace, which is destroyed afterwards unless `action` retains a reference. */
export function inNewNetns<T>(action: () => T): T {
  current ??= openCurrentNetns();
  const original = current;
  systemCall("create a network namespace", "unshare", CLONE_NEWNET);
  try {
    return action();
  } finally {
    restoreNetns(original);
  }
}

/** Creates a namespace and bind-mounts it at `path`, as `ip netns add` does under /run/netns. */
export function createNetns(path: string): void {
  if (!linuxFiles.create(path, "", 0o444)) {
    throw new NetError("already-exists", {
      tried: `create network namespace ${path}`,
      reason: "the file exists",
      errno: "EEXIST",
    });
  }
  try {
    inNewNetns(() =>
      systemCall(
        `mount the namespace at ${path}`,
        "mount",
        cString(threadPath("ns/net")),
        cString(path),
        cString("none"),
        MS_BIND,
        null,
      ),
    );
  } catch (error) {
    linuxFiles.remove(path);
    throw error;
  }
}

/**
 * Undoes {@link createNetns}. Returns false if `path` does not exist. The namespace survives while a process or handle
 * still uses it.
 */
export function deleteNetns(path: string): boolean {
  const result = trySystemCall("umount2", cString(path), MNT_DETACH);
  if (result < 0 && result !== -EINVAL && result !== -ENOENT) throw errnoError(-result, { tried: `unmount ${path}` });
  return linuxFiles.remove(path);
}
