import { systemClock } from "../../lib/clock.ts";
import { tryOr } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import { CATCH_UP_MS } from "../../lib/scheduling/rest.ts";
import type { Files } from "../../lib/storage/files.ts";
import { readProcessState } from "../host/process.ts";
import { type AgentStatus, readStatus } from "./status-file.ts";

/** Ends the agent's rest. Send it only while the status has `isResting`, because it kills a process without a handler. */
export const WAKE_SIGNAL = "SIGUSR2";
const MARGIN_MS = 1000;
const POLL_MS = 20;

/**
 * Returns the status after a resting agent has repeated its checks. A user who may not signal the agent gets the
 * results of its last checks.
 */
export async function readCurrentStatus(files: Files, runDir: string): Promise<AgentStatus | undefined> {
  let status = readStatus(files, runDir);
  const agent = status?.process;
  if (status?.isResting !== true || agent === undefined) return status;
  const state = readProcessState(agent);
  if (state === undefined || state === "T" || !tryOr(() => process.kill(agent.pid, WAKE_SIGNAL), false)) return status;
  const isCurrent = (): boolean => {
    status = readStatus(files, runDir);
    return status?.isResting !== true;
  };
  await pollUntil(systemClock, CATCH_UP_MS + MARGIN_MS, isCurrent, POLL_MS);
  return status;
}
