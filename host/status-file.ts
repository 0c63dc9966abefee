import { uptime } from "node:os";
import type { ClusterSummary } from "../cluster/source.ts";
import { diagnose } from "../diagnosis/diagnose.ts";
import { type Finding, findingText, worstFirst } from "../diagnosis/finding.ts";
import type { AgentSeen, Observations } from "../diagnosis/observations.ts";
import { VIP_ROWS, type VipObservations } from "../diagnosis/rows/vips.ts";
import { CORE_ROWS, TAKING_PART } from "../diagnosis/table.ts";
import type { Files } from "../lib/files.ts";
import { type ProcessId, stateOf } from "./process.ts";

const VERSION = 2;
const MAX_FILE = 1 << 20;

/** What an agent says of itself, in `<run_dir>/status.json`, replaced as a whole after each pass. Times are RFC 3339,
 *  UTC. */
export interface AgentStatus {
  readonly version: typeof VERSION;
  readonly process: ProcessId;
  readonly node: string;
  /** Where the cluster is known from, human-readable: the nodes file, or gossip. */
  readonly origin: string;
  readonly startedAt: string;
  readonly writtenAt: string;
  /** The same by the clock that nobody sets: seconds since the host was started. Absent in former releases. */
  readonly uptime?: number;
  /** End of the last pass in which everything was found or made as it should be. */
  readonly lastSuccess?: string;
  /** Why the last pass failed; absent when it didn't. */
  readonly failure?: string;
  readonly failuresInARow: number;
  /** What is wrong with the cluster, or waited for: the nodes file as it is now can't be used and the one before stays
   *  in force, or there is no assignment for this node yet. */
  readonly clusterProblem?: string;
  /** The members; absent when the cluster is static. */
  readonly cluster?: ClusterSummary;
  /** The virtual IPs; absent where they are off. */
  readonly vips?: VipStatus;
  /** What the agent has found wrong, worst first. */
  readonly findings?: readonly Finding[];
  /** What of the cluster's definition this node can't have, and what stands in the way, in sentences. */
  readonly warnings: readonly string[];
  readonly mtu?: { readonly bytes: number; readonly reason: string };
  readonly overlays: readonly string[];
  readonly counts: {
    readonly peers: number;
    readonly passes: number;
    /** Kernel objects and CNI files made, corrected or removed. */
    readonly changes: number;
    /** Of these, the ones that put back what another program had removed or altered. */
    readonly repairs: number;
  };
  /** The last repairs, newest first. */
  readonly repaired: readonly { readonly at: string; readonly objects: readonly string[] }[];
}

/** The virtual IPs of the node. */
export interface VipStatus {
  /** What balances them in the kernel; absent when nothing does. */
  readonly dataplane?: { readonly kind: string; readonly reason: string };
  /** Why they aren't as they should be; absent when they are. */
  readonly failure?: string;
  readonly services: number;
  /** What is wrong with labels, and what contradicts each other, in sentences; the first of them. */
  readonly problems: readonly string[];
  readonly changes: number;
  readonly repairs: number;
  /** The last repairs, newest first. */
  readonly repaired: readonly { readonly at: string; readonly objects: readonly string[] }[];
}

export function statusPath(runDir: string): string {
  return `${runDir}/status.json`;
}

export function writeStatus(files: Files, runDir: string, status: Omit<AgentStatus, "version">): void {
  const content: AgentStatus = { version: VERSION, uptime: uptime(), ...status };
  files.replace(statusPath(runDir), `${JSON.stringify(content, null, 2)}\n`, 0o644);
}

/** The last status written; undefined when there is none or when it is of another version of the program. */
export function readStatus(files: Files, runDir: string): AgentStatus | undefined {
  const bytes = files.read(statusPath(runDir), MAX_FILE);
  if (bytes === undefined) return undefined;
  try {
    const status = JSON.parse(new TextDecoder().decode(bytes)) as AgentStatus;
    return status.version === VERSION ? status : undefined;
  } catch {
    return undefined;
  }
}

/** How a node is, worst news first. */
export interface AgentHealth {
  /** No client suffers, as far as this node can tell. */
  readonly healthy: boolean;
  /** This node takes part in its cluster: whatever is wrong besides, setting it up is over. */
  readonly isReady: boolean;
  /** The findings in one line each. */
  readonly news: readonly string[];
  readonly findings: readonly Finding[];
}

/** Judges a status: what its agent has found, and what can only be seen from outside, such as that it hangs. `seen`:
 *  what the caller has looked at besides. */
export function healthOf(
  status: AgentStatus | undefined,
  runDir: string,
  now: number = Date.now(),
  seen: Observations = {},
): AgentHealth {
  const observed = { ...seen, ...(status && seenIn(status)), agent: agentSeen(status, runDir, now) };
  const findings = diagnose(observed, () => now, [...CORE_ROWS, ...VIP_ROWS]);
  const known = new Set(findings.map(({ kind, object }) => `${kind} ${object}`));
  const told = (status?.findings ?? []).filter(({ kind, object }) => !known.has(`${kind} ${object}`));
  const all = [...findings, ...told].sort(worstFirst);
  const failing = all.filter(({ severity }) => severity === "failing");
  return {
    healthy: failing.length === 0,
    isReady: failing.every(({ kind }) => !TAKING_PART.has(kind)),
    news: all.map(findingText),
    findings: all,
  };
}

function agentSeen(status: AgentStatus | undefined, runDir: string, now: number): AgentSeen {
  if (status === undefined) return { isAlive: false, runDir };
  const { process: own, writtenAt, uptime: writtenAfter } = status;
  const state = stateOf(own);
  const silentMs = writtenAfter === undefined ? now - Date.parse(writtenAt) : (uptime() - writtenAfter) * 1000;
  return {
    pid: own.pid,
    isAlive: state !== undefined,
    silentMs,
    runDir,
    ...(state !== undefined && { state }),
  };
}

/** What the agent says in other words than findings, as one of an older release does that still runs. */
function seenIn({ findings, failure, failuresInARow, lastSuccess, warnings, clusterProblem, vips }: AgentStatus) {
  if (findings !== undefined) return {};
  return {
    overlay: {
      failuresInARow,
      warnings,
      refusals: [],
      repairs: [],
      hasSucceeded: lastSuccess !== undefined || clusterProblem !== undefined,
      ...(failure !== undefined && { failure: { said: failure } }),
    },
    cluster: {
      isSettled: true,
      hasAssignment: true,
      hasDouble: false,
      others: 0,
      ...(clusterProblem !== undefined && { problem: clusterProblem }),
    },
    ...(vips && { vips: { ...(vips.failure && { problem: vips.failure }), labels: vips.problems, idle: [] } }),
  } satisfies Observations & VipObservations;
}
