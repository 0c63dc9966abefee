import { uptime } from "node:os";
import type { ClusterSummary } from "../../cluster/source.ts";
import type { CanaryReport } from "../../diagnosis/canary/report.ts";
import type { AgentObservation, Observations } from "../../diagnosis/observations.ts";
import { CORE_RULES, PARTICIPATION_KINDS } from "../../diagnosis/table.ts";
import { VIP_RULES, type VipObservations } from "../../l4lb/agent/rules/vips.ts";
import type { Files } from "../../lib/files.ts";
import { VERSION as RELEASE } from "../../lib/version.ts";
import type { DirectReport } from "../../overlay/direct/report.ts";
import type { FlowCacheReport, FlowCacheTraffic } from "../../overlay/flow-cache/report.ts";
import type { SettingsStatus } from "../config/settings-status.ts";
import { diagnose } from "../health/diagnose.ts";
import { compareFindings, type Finding, formatFinding, isNetworkFailure } from "../health/finding.ts";
import { type ProcessId, readProcessState } from "../host/process.ts";

const VERSION = 2;
const MAX_FILE_BYTES = 1 << 20;

/** The content of `<run_dir>/status.json`, which the agent replaces after each pass. Times are RFC 3339 in UTC. */
export interface AgentStatus {
  readonly version: typeof VERSION;
  /** The agent's version. Releases before 0.4.0 omit this field. */
  readonly release?: string;
  readonly process: ProcessId;
  readonly node: string;
  /** The cluster source, for display: the nodes file or gossip. */
  readonly origin: string;
  readonly startedAt: string;
  readonly writtenAt: string;
  /** The write time in seconds since boot, which clock changes do not affect. Older releases omit it. */
  readonly uptime?: number;
  /** The end of the last successful reconciliation pass. */
  readonly lastSuccess?: string;
  /** The error message if the last pass failed. */
  readonly failure?: string;
  readonly failuresInARow: number;
  /** Set if this node has no assignment yet, or if the nodes file is invalid and the previous version is in use. */
  readonly clusterProblem?: string;
  /** The membership summary. Absent in a static cluster. */
  readonly cluster?: ClusterSummary;
  /** Absent if virtual IPs are disabled. */
  readonly vips?: VipStatus;
  /** Absent while tunnel encryption is off. */
  readonly encryption?: { readonly summary: string; readonly mode: string; readonly encryptedPeers: number };
  /** Older releases omit these two fields. */
  readonly flowCache?: FlowCacheReport;
  readonly flowCacheTraffic?: Readonly<FlowCacheTraffic>;
  /** The paths that traffic has verified. Older releases omit this field. */
  readonly canary?: CanaryReport;
  /** Absent while direct routing is off. */
  readonly directRouting?: DirectReport;
  /** The settings in effect. Older releases omit this field. */
  readonly settings?: SettingsStatus;
  /** Sorted by severity, most severe first. */
  readonly findings?: readonly Finding[];
  /** Messages about conflicts and about parts of the cluster definition that this node cannot apply. */
  readonly warnings: readonly string[];
  readonly mtu?: { readonly bytes: number; readonly reason: string };
  readonly overlays: readonly string[];
  /** The addresses of the DNS upstreams. Older releases omit this field. */
  readonly upstreams?: readonly string[];
  readonly counts: {
    readonly peers: number;
    readonly passes: number;
    /** The number of kernel objects and CNI files created, updated or removed. */
    readonly changes: number;
    /** The number of changes that corrected drift. */
    readonly repairs: number;
  };
  /** The last repairs, newest first. */
  readonly repaired: readonly { readonly at: string; readonly objects: readonly string[] }[];
}

export interface VipStatus {
  /** The active data plane, if any. */
  readonly dataplane?: { readonly kind: string; readonly reason: string };
  /** The error message if the virtual IPs are out of sync. */
  readonly failure?: string;
  readonly services: number;
  /** The first few messages about invalid labels and conflicts. */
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

/** A node's health, with the most severe findings first. */
export interface AgentHealth {
  /** True if no known network problem affects clients. Application problems do not count. */
  readonly healthy: boolean;
  /** True if the node has completed its setup and participates in the cluster, even if it has other problems. */
  readonly isReady: boolean;
  /** A one-line summary of each finding. The field name appears in released JSON output, so it must not change. */
  readonly news: readonly string[];
  readonly findings: readonly Finding[];
}

/**
 * Combines the agent's findings with problems that are visible only from outside, such as a hung agent. `seen` contains
 * additional observations from the caller.
 */
export function assessHealth(
  status: AgentStatus | undefined,
  runDir: string,
  now: number = Date.now(),
  seen: Observations = {},
): AgentHealth {
  const observed = {
    ...seen,
    ...(status && { self: status.node, ...legacyObservations(status) }),
    agent: observeAgent(status, runDir, now),
  };
  const findings = diagnose(observed, () => now, [...CORE_RULES, ...VIP_RULES]);
  const known = new Set(findings.map(({ kind, object }) => `${kind} ${object}`));
  const reported = (status?.findings ?? []).filter(({ kind, object }) => !known.has(`${kind} ${object}`));
  const all = [...findings, ...reported].sort(compareFindings);
  const failing = all.filter(isNetworkFailure);
  return {
    healthy: failing.length === 0,
    isReady: failing.every(({ kind }) => !PARTICIPATION_KINDS.has(kind)),
    news: all.map(formatFinding),
    findings: all,
  };
}

function observeAgent(status: AgentStatus | undefined, runDir: string, now: number): AgentObservation {
  if (status === undefined) return { isAlive: false, runDir };
  const { process: agentProcess, writtenAt, uptime: uptimeAtWrite } = status;
  const state = readProcessState(agentProcess);
  const silentMs = uptimeAtWrite === undefined ? now - Date.parse(writtenAt) : (uptime() - uptimeAtWrite) * 1000;
  return {
    pid: agentProcess.pid,
    isAlive: state !== undefined,
    silentMs,
    runDir,
    ...(state !== undefined && { state }),
  };
}

/** Derives observations from the status of an older agent that does not report findings. */
function legacyObservations({
  findings,
  failure,
  failuresInARow,
  lastSuccess,
  warnings,
  clusterProblem,
  vips,
}: AgentStatus) {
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
      hasDuplicateNodeId: false,
      others: 0,
      ...(clusterProblem !== undefined && { problem: clusterProblem }),
    },
    ...(vips && { vips: { ...(vips.failure && { problem: vips.failure }), labels: vips.problems, idle: [] } }),
  } satisfies Observations & VipObservations;
}
