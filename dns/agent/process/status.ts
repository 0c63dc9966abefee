import { formatAge } from "../../../agent/cli/output.ts";
import { readProcessState } from "../../../agent/host/process.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { readRegistration } from "./registration.ts";

export interface DnsProcessStatus {
  readonly pid: number;
  /** The time since an agent last confirmed the records. 0 while an agent updates them. */
  readonly recordsAgeSeconds: number;
  /** The time for which the agent has been working through a backlog of changes. Absent without a backlog. */
  readonly lagSeconds?: number;
}

/**
 * Returns undefined unless a DNS process answers queries. Needs neither root nor an agent. `lagSeconds` comes from the
 * agent's status file, and is ignored if that agent no longer updates the records.
 */
export function readDnsProcessStatus(
  files: Files,
  runDir: string,
  now: number,
  lagSeconds?: number,
): DnsProcessStatus | undefined {
  const found = readRegistration(files, runDir);
  if (found === undefined || (readProcessState(found) ?? "T") === "T") return undefined;
  const { pid, staleSince } = found;
  if (staleSince !== undefined) return { pid, recordsAgeSeconds: Math.max(1, Math.round((now - staleSince) / 1000)) };
  return { pid, recordsAgeSeconds: 0, ...(lagSeconds !== undefined && { lagSeconds }) };
}

export function formatDnsProcess({ pid, recordsAgeSeconds, lagSeconds }: DnsProcessStatus): string {
  if (recordsAgeSeconds > 0) return `process ${pid}, records last updated ${formatAge(recordsAgeSeconds * 1000)} ago`;
  if (lagSeconds === undefined) return `process ${pid}, records are current`;
  return `process ${pid}, records are behind; updating for ${formatAge(lagSeconds * 1000)}`;
}
