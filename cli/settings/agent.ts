import type { App } from "../../agent/feature.ts";
import { identifyProcess, isAlive, type ProcessId } from "../../agent/host/process.ts";
import { findAgent, isRunDirLocked } from "../../agent/run-dir.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { readCurrentStatus } from "../../agent/status/wake.ts";
import { type Launch, readLaunch } from "../membership/launch.ts";

/** The agent that runs on this node. */
export interface LocalAgent {
  readonly process: ProcessId;
  /** Undefined while the agent is starting. */
  readonly status: AgentStatus | undefined;
  /** Undefined if the process has just exited, or if the caller is not root. */
  readonly launch: Launch | undefined;
}

export async function findLocalAgent({ files }: Pick<App, "files">, runDir: string): Promise<LocalAgent | undefined> {
  const last = await readCurrentStatus(files, runDir);
  const status = last !== undefined && isAlive(last.process) ? last : undefined;
  const process = status?.process ?? findStartingAgent(files, runDir);
  return process && { process, status, launch: readLaunch(process.pid) };
}

export function findStartingAgent(files: App["files"], runDir: string): ProcessId | undefined {
  // Without the lock, the PID file is stale, and could name another user's program.
  const pid = isRunDirLocked(files, runDir) ? findAgent(files, runDir) : undefined;
  return pid === undefined ? undefined : identifyProcess(pid);
}
