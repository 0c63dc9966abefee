import * as v from "valibot";
import { isAlive, type ProcessId } from "../../agent/host/process.ts";
import type { Files } from "../../lib/files.ts";
import { StateFile } from "../../lib/state-file.ts";

const schema = v.object({ pid: v.pipe(v.number(), v.integer()), start: v.string() });

/** Returns the path of the file that identifies the standby responder's process. */
export function standbyPath(runDir: string): string {
  return `${runDir}/dns-linger.json`;
}

/** Returns the path of the records that the standby responder serves if the agent dies. */
export function crashRecordsPath(runDir: string): string {
  return `${runDir}/dns-records.jsonl`;
}

/** Returns the standby responder, which answers DNS queries while the agent restarts, if it is running. */
export function findStandby(files: Files, runDir: string): ProcessId | undefined {
  // A damaged file identifies no process, and must not prevent the agent from starting or the host's cleanup.
  const found = new StateFile(files, standbyPath(runDir), { schema }).readOr(() => undefined);
  return found !== undefined && isAlive(found) ? found : undefined;
}

/** Sends SIGTERM to the standby responder. Returns false if none is running. */
export function stopStandby(files: Files, runDir: string): boolean {
  const found = findStandby(files, runDir);
  if (found === undefined) return false;
  try {
    process.kill(found.pid, "SIGTERM");
    return true;
  } catch {
    // The process has already exited.
    return false;
  }
}

/** Returns the file that `migrate` locks while it answers DNS queries in place of a starting agent. */
export function dnsBridgeLockPath(runDir: string): string {
  return `${runDir}/dns-bridge.lock`;
}
