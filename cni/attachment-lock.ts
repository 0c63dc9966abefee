import { findLockDirectory } from "../firewall/lock-directory.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import type { FileLock, Files } from "../lib/storage/files.ts";
import { attachmentNumber, type NetworkAttachment } from "./container-link.ts";

/** Allows for an ADD that spends several seconds on duplicate address detection. */
const LOCK_WAIT_MS = 30_000;
const LOCK_FILE = "attachments.lock";
/** Each lock needs a file descriptor. */
const MAX_BATCH = 256;

/**
 * Serializes the calls for one attachment (one interface of one container on one network). A runtime that abandons an
 * ADD may send DEL while the ADD is still running. Without the lock, the resources that the ADD creates after that DEL
 * would leak. Throws `busy` on timeout.
 */
export function lockAttachment(files: Files, attachment: NetworkAttachment): FileLock {
  return lockNumber(files, attachmentNumber(attachment), LOCK_WAIT_MS);
}

/** Returns true if no call holds the lock for this {@link attachmentNumber}. */
export function isAttachmentIdle(files: Files, number: number): boolean {
  try {
    lockNumber(files, number, 0).release();
    return true;
  } catch {
    return false;
  }
}

/** Returns false if no bridge plugin has run since boot. */
export function wasAttachmentLocked(files: Files): boolean {
  return files.stat(`${findLockDirectory(files)}/${LOCK_FILE}`) !== undefined;
}

/**
 * Passes the attachments to `action` in batches, while holding their locks. Returns the attachments that remained
 * busy. Waits only for the first lock of a batch, so that two callers cannot deadlock, and only until one wait expires.
 */
export function inLockedBatches<T extends NetworkAttachment>(
  files: Files,
  attachments: readonly T[],
  waitMs: number,
  action: (locked: readonly T[]) => void,
): readonly T[] {
  let pending = attachments;
  let firstWaitMs = waitMs;
  while (pending.length > 0) {
    const locks = new Map<T, FileLock>();
    try {
      for (const attachment of pending) {
        if (locks.size === MAX_BATCH) break;
        const lock = tryLock(files, attachment, locks.size === 0 ? firstWaitMs : 0);
        if (lock !== undefined) locks.set(attachment, lock);
        else if (locks.size === 0) firstWaitMs = 0;
      }
      if (locks.size === 0) break;
      action([...locks.keys()]);
    } finally {
      for (const lock of locks.values()) lock.release();
    }
    pending = pending.filter((attachment) => !locks.has(attachment));
  }
  return pending;
}

function tryLock(files: Files, attachment: NetworkAttachment, waitMs: number): FileLock | undefined {
  try {
    return lockNumber(files, attachmentNumber(attachment), waitMs);
  } catch (error) {
    if (error instanceof NetError && error.code === "busy") return undefined;
    throw error;
  }
}

/**
 * Locks the byte at offset `number` of the lock file. Creates the lock directory only if locking fails, because the
 * directory is missing only on the first call after a boot.
 */
function lockNumber(files: Files, number: number, waitMs: number): FileLock {
  const directory = findLockDirectory(files);
  const path = `${directory}/${LOCK_FILE}`;
  try {
    return files.lockByte(path, number, waitMs);
  } catch (error) {
    if (!hasErrno(error, "ENOENT")) throw error;
    files.makeDirectory(directory);
    return files.lockByte(path, number, waitMs);
  }
}
