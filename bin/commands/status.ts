import { resolve } from "node:path";
import type { Command } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { formatAge, formatCount, show } from "../../agent/cli/output.ts";
import { readTolerantSettings } from "../../agent/cli/tolerant-config.ts";
import type { App, Feature } from "../../agent/feature.ts";
import { type Finding, formatFinding, isApplicationFailure, isNetworkFailure } from "../../agent/health/finding.ts";
import { hasUnfinishedLeave } from "../../agent/host/membership-files.ts";
import { readProcessState } from "../../agent/host/process.ts";
import { type AgentStatus, formatRepairs, statusAgeMs } from "../../agent/status/status-file.ts";
import { readCurrentStatus } from "../../agent/status/wake.ts";
import type { ClusterSummary } from "../../cluster/source.ts";
import { type AgentHealth, assessHealth, observeResources } from "../../diagnosis/assess.ts";
import { foreignNetworkOf } from "../../diagnosis/foreign-networks.ts";
import { withAgentUnit } from "../../diagnosis/migrated-remedies.ts";
import { HANGS_AFTER_MS } from "../../diagnosis/rules/agent.ts";
import { findDnsProcess } from "../../dns/agent/process/registration.ts";
import { type DnsProcessStatus, formatDnsProcess, readDnsProcessStatus } from "../../dns/agent/process/status.ts";
import { FEATURES } from "../features.ts";

interface StatusOptions {
  readonly runDir?: string;
  readonly json?: boolean;
  readonly network?: boolean;
}

interface StatusOutput extends Omit<AgentHealth, "isReady"> {
  readonly agent: AgentStatus | undefined;
  /** Other container networks on this host. The field name is part of the released format. */
  readonly beside?: readonly string[];
  readonly dns?: DnsProcessStatus | undefined;
}

export function addStatus(program: Command, app: App): void {
  program
    .command("status")
    .description("show this node's health, problems and suggested fixes; exits 1 if clients are affected")
    .option("--network", "judge only the network; failing applications are listed but do not count")
    .option("--run-dir <dir>", "directory of the agent's status file (overrides the run_dir setting)")
    .option("--json", "print JSON")
    .action(async (options: StatusOptions) => {
      const output = await inspectNode(app, options);
      show(app.out, options.json === true, output, () => formatStatus(output, Date.now(), app.features));
      if (!output.healthy) app.exitCode = EXIT.bad;
    });
}

export async function inspectNode(
  app: App,
  { runDir, network = false }: StatusOptions = {},
): Promise<StatusOutput & { readonly networkHealthy: boolean }> {
  // The settings may belong to another agent than the one that `--run-dir` selects.
  const settings = runDir === undefined ? readTolerantSettings(app) : undefined;
  const directory = settings?.config.run_dir ?? resolve(runDir ?? "");
  const agent = await readCurrentStatus(app.files, directory);
  const { host, isStatusOutdated } = observeResources(app.files, agent, directory);
  const dns = readDnsProcessStatus(app.files, directory, Date.now(), agent?.dnsLagSeconds);
  const isDnsEnabled = (agent?.settings?.values["dns"]?.value ?? settings?.config.dns) === "on";
  // On a full disk, a restarted DNS process may be unable to update its registration.
  const isUnregistered = host.unwritableDirectories.length > 0 && findDnsProcess(app.files, directory);
  const dnsNeedsAgent = isDnsEnabled && dns === undefined && !isUnregistered;
  // Only root can read the state directory.
  const isLeaving =
    settings !== undefined && process.getuid?.() === 0 && hasUnfinishedLeave(app.files, settings.config.state_dir);
  const hasExited = agent !== undefined && readProcessState(agent.process) === undefined;
  const lostTables = hasExited
    ? (await import("../../diagnosis/lost-tables.ts")).findLostTables(app.kernel, app.files, directory)
    : [];
  const invalidSettings = settings?.problems ?? [];
  const observed = { host, dnsNeedsAgent, isLeaving, isStatusOutdated, lostTables, invalidSettings };
  const { isReady: _, ...assessed } = assessHealth(agent, directory, Date.now(), observed);
  const health = { ...assessed, ...(settings && { findings: withAgentUnit(assessed.findings, settings.config) }) };
  const beside = [...new Set(app.kernel.links().flatMap(({ name }) => foreignNetworkOf(name) ?? []))];
  // Scripts rely on the released meaning of `healthy` and the exit status, which includes applications.
  const healthy = health.healthy && (network || !health.findings.some(isApplicationFailure));
  const current = agent && isAgentInactive(health.findings) ? withoutAgent(agent, app.features) : agent;
  return { ...health, healthy, networkHealthy: health.healthy, agent: current, beside, dns };
}

function isAgentInactive(findings: readonly Finding[]): boolean {
  return findings.some(({ kind }) => kind === "agent-ended" || kind === "agent-hung");
}

/** Corrects the saved status of an agent that has ended or hangs. Its totals and last observations remain. */
export function withoutAgent(saved: AgentStatus, features: readonly Feature[]): AgentStatus {
  const { cluster } = saved;
  const role = cluster?.leader && { cluster: { ...cluster, leader: { ...cluster.leader, leads: false } } };
  return Object.assign({ ...saved, ...role }, ...features.map(({ status }) => status?.withoutAgent?.(saved)));
}

/** Formats the client impact, findings, current state and recent repairs. `now` is Unix time in milliseconds. */
export function formatStatus(
  { healthy, findings, agent, beside = [], dns }: Omit<StatusOutput, "news">,
  now: number,
  features: readonly Feature[] = FEATURES,
): string[] {
  const applications = findings.filter(({ area }) => area === "application");
  const network = findings.filter(({ area }) => area !== "application");
  const lines = [
    healthy || network.some(isNetworkFailure) || !applications.some(isApplicationFailure)
      ? formatVerdict(healthy, network)
      : formatApplicationFailure(network),
    ...network.flatMap((finding) => formatFindingWithFix(finding, now)),
    ...(applications.length === 0 ? [] : [formatApplicationVerdict(applications)]),
    ...applications.flatMap((finding) => formatFindingWithFix(finding, now)),
  ];
  const dnsLines = dns === undefined ? [] : [`DNS             ${formatDnsProcess(dns)}`];
  if (agent === undefined) return [...lines, ...dnsLines];
  const ago = (at: string) => `${formatAge(now - Date.parse(at))} ago`;
  const { node, process: agentProcess, startedAt, lastSuccess, origin, overlays, mtu, counts, repaired } = agent;
  return [
    ...lines,
    ...(isAgentInactive(findings) ? [] : warnIfOutdated(statusAgeMs(agent, now))),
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
