import { uptime } from "node:os";
import type { ClusterSummary } from "../../cluster/source.ts";
import type { Files } from "../../lib/storage/files.ts";
import { formatAge } from "../../lib/text/age.ts";
import { VERSION as RELEASE } from "../../lib/version.ts";
import type { SettingsStatus } from "../config/settings-status.ts";
import type { Finding } from "../health/finding.ts";
import type { ProcessId } from "../host/process.ts";

const VERSION = 2;
const REPAIRS_SHOWN = 5;
const MAX_FILE_BYTES = 1 << 20;

/** The reason that `status` gives for everything that has stopped with the agent. */
export const AGENT_INACTIVE = "the agent is not working";

/**
 * The content of `<run_dir>/status.json`, which the agent replaces after each pass. Times are RFC 3339 in UTC. Features
 * add the types of their fields by declaration merging.
 */
export interface AgentStatus {
  readonly version: typeof VERSION;
  /** The agent's version. Absent in some saved files. */
  readonly release?: string;
  readonly process: ProcessId;
  readonly node: string;
  /** The cluster source, for display: the nodes file or gossip. */
  readonly origin: string;
  readonly startedAt: string;
  readonly writtenAt: string;
  /** The write time in seconds since boot, which clock changes do not affect. Absent in some saved files. */
  readonly uptime?: number;
  /** Set while the agent's checks run less often, and until they have caught up afterward. See wake.ts. */
  readonly isResting?: true;
  /** Set if this node has no assignment yet, or if the nodes file is invalid and the previous version is in use. */
  readonly clusterProblem?: string;
  /** The membership summary. Absent in a static cluster. */
  readonly cluster?: ClusterSummary;
  /** The settings in effect. Absent in some saved files. */
  readonly settings?: SettingsStatus;
  /** Sorted by severity, most severe first. */
  readonly findings?: readonly Finding[];
  /** Messages about conflicts and about parts of the cluster definition that this node cannot apply. */
  readonly warnings: readonly string[];
}

export interface Repair {
  readonly at: string;
  readonly objects: readonly string[];
}

export function statusPath(runDir: string): string {
  return `${runDir}/status.json`;
}

export function writeStatus(files: Files, runDir: string, status: Omit<AgentStatus, "version">): void {
  const content: AgentStatus = { version: VERSION, release: RELEASE, uptime: uptime(), ...status };
  files.replace(statusPath(runDir), `${JSON.stringify(content, null, 2)}\n`, 0o644);
}

/** Returns the last status, or undefined if the file is missing, malformed or in another format version. */
export function readStatus(files: Files, runDir: string): AgentStatus | undefined {
  const bytes = files.read(statusPath(runDir), MAX_FILE_BYTES);
  if (bytes === undefined) return undefined;
  try {
    const status = JSON.parse(new TextDecoder().decode(bytes)) as AgentStatus;
    return status.version === VERSION ? status : undefined;
  } catch {
    return undefined;
  }
}

export function statusAgeMs({ writtenAt, uptime: uptimeAtWrite }: AgentStatus, now: number): number {
  return uptimeAtWrite === undefined ? now - Date.parse(writtenAt) : (uptime() - uptimeAtWrite) * 1000;
}

export function formatRepairs(repaired: readonly Repair[], now: number): string[] {
  return repaired
    .slice(0, REPAIRS_SHOWN)
    .map(({ at, objects }) => `repaired        ${formatAge(now - Date.parse(at))} ago: ${objects.join("; ")}`);
}
