import { formatAge, formatCount, type Line } from "../../agent/cli/output.ts";
import type { Feature } from "../../agent/feature.ts";
import { type Finding, formatFinding, isApplicationFailure, isNetworkFailure } from "../../agent/health/finding.ts";
import { type AgentStatus, formatRepairs, statusAgeMs } from "../../agent/status/status-file.ts";
import type { ClusterSummary } from "../../cluster/source.ts";
import type { AgentHealth } from "../../diagnosis/assess.ts";
import { HANGS_AFTER_MS } from "../../diagnosis/rules/agent.ts";
import { type DnsProcessStatus, formatDnsProcess } from "../../dns/agent/process/status.ts";
import { FEATURES } from "../features.ts";

export interface StatusOutput extends Omit<AgentHealth, "isReady"> {
  readonly agent: AgentStatus | undefined;
  /** Other container networks on this host. The field name is part of the API. */
  readonly beside?: readonly string[];
  readonly dns?: DnsProcessStatus | undefined;
}

export type StatusReport = Omit<StatusOutput, "news">;

export function isAgentInactive(findings: readonly Finding[]): boolean {
  return findings.some(({ kind }) => kind === "agent-ended" || kind === "agent-hung");
}

/** Formats the client impact, findings, current state and recent repairs. `now` is Unix time in milliseconds. */
export function formatStatus(
  { healthy, findings, agent, beside = [], dns }: StatusReport,
  now: number,
  features: readonly Feature[] = FEATURES,
): string[] {
  const lines = formatHealth({ healthy, findings, agent }, now);
  const dnsLines = dns === undefined ? [] : [`DNS             ${formatDnsProcess(dns)}`];
  if (agent === undefined) return [...lines, ...dnsLines];
  const ago = (at: string) => `${formatAge(now - Date.parse(at))} ago`;
  const { node, process: agentProcess, startedAt, lastSuccess, origin, overlays, mtu, counts, repaired } = agent;
  return [
    ...lines,
    `node            ${node}, agent process ${agentProcess.pid}, started ${ago(startedAt)}`,
    `reconciled      ${lastSuccess === undefined ? "never" : ago(lastSuccess)}`,
    `cluster         ${formatCount(counts.peers, "peer")}, overlays ${overlays.join(", ") || "none"}, from ${origin}`,
    ...(agent.cluster === undefined ? [] : [`members         ${formatMembers(agent.cluster)}`]),
    ...dnsLines,
    ...(beside.length === 0 ? [] : [`other networks  ${beside.join(", ")}`]),
    ...(mtu === undefined ? [] : [`MTU             ${mtu.reason}`]),
    `since start     ${formatCount(counts.passes, "reconciliation pass")}, ${formatCount(counts.changes, "change")}, ${formatRepairCount(counts.repairs)}`,
    ...features.flatMap(({ status }) => status?.format?.(agent, { now }) ?? []),
    ...formatRepairs(repaired, now),
  ];
}

/** Formats the verdict, and then each finding with its suggested fix. */
export function formatHealth({ healthy, findings, agent }: StatusReport, now: number): string[] {
  const applications = findings.filter(({ area }) => area === "application");
  const network = findings.filter(({ area }) => area !== "application");
  return [
    healthy || network.some(isNetworkFailure) || !applications.some(isApplicationFailure)
      ? formatVerdict(healthy, network)
      : formatApplicationFailure(network),
    ...network.flatMap((finding) => formatFindingWithFix(finding, now)),
    ...(applications.length === 0 ? [] : [formatApplicationVerdict(applications)]),
    ...applications.flatMap((finding) => formatFindingWithFix(finding, now)),
    ...(agent === undefined || isAgentInactive(findings) ? [] : warnIfOutdated(statusAgeMs(agent, now))),
  ];
}

/** Lets a terminal wrap the lines, and color the verdict in the first line. */
export function toProse({ healthy, findings }: StatusReport, lines: readonly string[]): Line[] {
  const isDegraded = findings.some(({ severity }) => severity !== "notice");
  const tone = healthy ? (isDegraded ? "warning" : "good") : "bad";
  return lines.map((text, index) => ({ text, wraps: true, tone: index === 0 ? tone : undefined }));
}

/** An agent without disk space or file descriptors keeps working, but cannot update its status file. */
function warnIfOutdated(ageMs: number): string[] {
  if (ageMs < HANGS_AFTER_MS) return [];
  return [`last report     ${formatAge(ageMs)} ago; the agent's findings and the following lines may be outdated`];
}

/** The line starts with "healthy" whenever the exit status is 0, because scripts may rely on that word. */
function formatVerdict(healthy: boolean, findings: readonly Finding[]): string {
  const [impact] = findings.filter(isNetworkFailure).flatMap((finding) => finding.impact ?? []);
  if (!healthy) return impact === undefined ? "NOT HEALTHY" : `NOT HEALTHY: ${impact}`;
  const degraded = findings.filter(({ severity }) => severity === "degraded").length;
  return degraded === 0 ? "healthy" : `healthy, but DEGRADED: ${formatCount(degraded, "problem")} to fix`;
}

function formatApplicationFailure(network: readonly Finding[]): string {
  return network.some(({ severity }) => severity === "degraded")
    ? "NOT HEALTHY: the network is degraded, and an application is failing"
    : "NOT HEALTHY: the network works, but an application is failing";
}

function formatApplicationVerdict(findings: readonly Finding[]): string {
  const impact = findings.find(isApplicationFailure)?.impact;
  const notices = findings.filter(({ severity }) => severity === "notice").length;
  const counts = notices < findings.length ? [formatCount(findings.length - notices, "problem")] : [];
  if (notices > 0) counts.push(formatCount(notices, "notice"));
  return `applications: ${counts.join(", ")}${impact === undefined ? "" : `, FAILING: ${impact}`}`;
}

/** Formats `! object: cause`, then the suggested fix. Notices use `-` instead of `!`. */
function formatFindingWithFix(finding: Finding, now: number): string[] {
  const { severity, remedy, since } = finding;
  const durationMs = now - Date.parse(since);
  const time = durationMs < 1000 ? "" : ` (for ${formatAge(durationMs)})`;
  return [`  ${severity === "notice" ? "-" : "!"} ${formatFinding(finding)}${time}`, `      ${remedy}`];
}

function formatRepairCount(number: number): string {
  return number === 1 ? "1 of them a repair" : `${number} of them repairs`;
}

function formatMembers({ alive, unreachable, left = 0, isSettled, epoch, leader }: ClusterSummary): string {
  const counts = `${alive} alive, ${unreachable - left} unreachable${left === 0 ? "" : `, ${left} left`}`;
  const syncText = isSettled ? "" : ", initial sync in progress";
  const epochText = epoch === undefined ? "no overlay leader seen yet" : `overlay epoch ${epoch}`;
  return `${counts}${syncText}; ${epochText}${leader?.leads ? ", this node is the leader" : ""}`;
}
