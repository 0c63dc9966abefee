import type { Files } from "../lib/files.ts";
import { isAlive, type ProcessId } from "./process.ts";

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
  const bytes = files.read(standbyPath(runDir));
  if (bytes === undefined) return undefined;
  const found = parseProcessId(bytes);
  return found !== undefined && isAlive(found) ? found : undefined;
}

/** A damaged file identifies no process, and must not prevent the agent from starting or the host's cleanup. */
function parseProcessId(bytes: Uint8Array): ProcessId | undefined {
  try {
    const { pid, start } = JSON.parse(new TextDecoder().decode(bytes));
    return Number.isInteger(pid) && typeof start === "string" ? { pid, start } : undefined;
  } catch {
    return undefined;
  }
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
