import { NetError, tryOr } from "../lib/error.ts";
import { writeIfPossible } from "../lib/storage/errors.ts";
import type { FileLock, Files } from "../lib/storage/files.ts";
import { readText } from "../lib/storage/text-file.ts";

/** Commands hold the lock for a moment to test it, which must not prevent an agent from starting. */
const LOCK_WAIT_MS = 500;

/** The NetError fields to report if an agent holds the lock. */
export interface LockErrorContext {
  readonly tried: string;
  readonly remedy: string;
}

/**
 * Creates the run directory if necessary and locks it for process `pid`. The lock ensures that only one process manages
 * the kernel state. Throws a NetError `conflict` that identifies the agent holding the lock.
 */
export function holdRunDir(files: Files, runDir: string, pid: number, purpose: LockErrorContext): FileLock {
  files.makeDirectory(runDir);
  const lock = lockRunDir(files, runDir, purpose);
  writeIfPossible(() => recordPid(files, runDir, pid));
  return {
    release() {
      writeIfPossible(() => files.remove(pidPath(runDir)));
      lock.release();
    },
  };
}

export function recordPid(files: Files, runDir: string, pid: number): void {
  files.replace(pidPath(runDir), `${pid}\n`, 0o644);
}

/** Returns the process ID of the agent that uses a run directory, even if that agent has not written a status yet. */
export function findAgent(files: Files, runDir: string): number | undefined {
  const pid = Number(new TextDecoder().decode(files.read(pidPath(runDir))));
  // Check the command line, because a killed agent leaves its PID file behind and the ID may have been reused.
  return readText(`/proc/${pid}/cmdline`)?.split("\0").includes("agent") ? pid : undefined;
}

export function isRunDirLocked(files: Files, runDir: string): boolean {
  return isLocked(files, `${runDir}/agent.lock`);
}

/** Treats a lock that cannot be tested as free. */
export function isLocked(files: Files, path: string): boolean {
  return tryOr(() => testLock(files, path), false);
}

/** Returns true if another process holds the lock. Does not create the file. */
export function testLock(files: Files, path: string): boolean {
  try {
    if (files.stat(path) !== undefined) files.lock(path, 0).release();
    return false;
  } catch (error) {
    if (error instanceof NetError && error.code === "busy") return true;
    throw error;
  }
}

function lockRunDir(files: Files, runDir: string, purpose: LockErrorContext): FileLock {
  try {
    return files.lock(`${runDir}/agent.lock`, LOCK_WAIT_MS);
  } catch (error) {
    if (!(error instanceof NetError) || error.code !== "busy") throw error;
    const holder = new TextDecoder().decode(files.read(pidPath(runDir)) ?? new Uint8Array()).trim();
    const reason =
      holder === ""
        ? "another agent is starting in this run directory"
        : `an agent is already running as process ${holder}`;
    throw new NetError("conflict", { ...purpose, reason, cause: error });
  }
}

export function historyPath(runDir: string): string {
  return `${runDir}/history.json`;
}

function pidPath(runDir: string): string {
  return `${runDir}/agent.pid`;
}
