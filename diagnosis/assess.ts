import { diagnose } from "../agent/health/diagnose.ts";
import { compareFindings, type Finding, formatFinding, isNetworkFailure } from "../agent/health/finding.ts";
import { readProcessState } from "../agent/host/process.ts";
import { isRunDirLocked } from "../agent/run-dir.ts";
import { type AgentStatus, statusAgeMs } from "../agent/status/status-file.ts";
import type { Files } from "../lib/storage/files.ts";
import { findUnwritableDirectories, readDescriptorUsage } from "./agent/host.ts";
import type { AgentObservation, HostResources, Observations } from "./observations.ts";
import { HANGS_AFTER_MS } from "./rules/agent.ts";
import { CORE_RULES, PARTICIPATION_KINDS } from "./table.ts";

/** A node's health, with the most severe findings first. */
export interface AgentHealth {
  /** True if no known network problem affects clients. Application problems do not count. */
  readonly healthy: boolean;
  /** True if the node has completed its setup and participates in the cluster, even if it has other problems. */
  readonly isReady: boolean;
  /** A one-line summary of each finding. The field name is part of the API. */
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
    ...(status && { self: status.node }),
    agent: observeAgent(status, runDir, now),
  };
  const findings = diagnose(observed, () => now, CORE_RULES);
  const known = new Set(findings.map(({ kind, object }) => `${kind} ${object}`));
  const { isAlive, silentMs = 0 } = observed.agent;
  const isCurrent = isAlive && silentMs < HANGS_AFTER_MS;
  // A start ends by itself, so an old file says nothing about it. Another finding explains why the file is old.
  const reported = (status?.findings ?? []).filter(
    ({ kind, object }) => !known.has(`${kind} ${object}`) && (kind !== "starting" || isCurrent),
  );
  // The findings of an agent that has ended or hangs may be outdated, so they must not determine the verdict.
  const rank = ({ kind }: Finding): number => (kind === "agent-ended" || kind === "agent-hung" ? 0 : 1);
  const all = [...findings, ...reported].sort((one, other) => rank(one) - rank(other) || compareFindings(one, other));
  const failing = all.filter(isNetworkFailure);
  return {
    healthy: failing.length === 0,
    isReady: isCurrent && failing.every(({ kind }) => !PARTICIPATION_KINDS.has(kind)),
    news: all.map(formatFinding),
    findings: all,
  };
}

/** Like {@link assessHealth}, but also checks whether the agent can update its status file. */
export function inspectHealth(files: Files, status: AgentStatus | undefined, runDir: string): AgentHealth {
  return assessHealth(status, runDir, Date.now(), observeResources(files, status, runDir));
}

/** An agent that has run out of disk space or file descriptors cannot write its status file to report the problem. */
export function observeResources(
  files: Files,
  status: AgentStatus | undefined,
  runDir: string,
): { readonly host: HostResources; readonly isStatusOutdated: boolean } {
  const descriptors = status && readDescriptorUsage(status.process.pid);
  const unwritableDirectories = findUnwritableDirectories([runDir]);
  return {
    host: { unwritableDirectories, ...(descriptors && { descriptors }) },
    isStatusOutdated: unwritableDirectories.length > 0 && isRunDirLocked(files, runDir),
  };
}

function observeAgent(status: AgentStatus | undefined, runDir: string, now: number): AgentObservation {
  if (status === undefined) return { isAlive: false, runDir };
  const state = readProcessState(status.process);
  return {
    pid: status.process.pid,
    isAlive: state !== undefined,
    silentMs: statusAgeMs(status, now),
    runDir,
    ...(state !== undefined && { state }),
  };
}
