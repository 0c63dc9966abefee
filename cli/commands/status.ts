import { resolve } from "node:path";
import type { Command } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { print, show } from "../../agent/cli/output.ts";
import { readTolerantSettings } from "../../agent/cli/tolerant-config.ts";
import type { App, Feature } from "../../agent/feature.ts";
import { isApplicationFailure } from "../../agent/health/finding.ts";
import { hasUnfinishedLeave } from "../../agent/host/membership-files.ts";
import { readProcessState } from "../../agent/host/process.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { readCurrentStatus } from "../../agent/status/wake.ts";
import { assessHealth, observeResources } from "../../diagnosis/assess.ts";
import { foreignNetworkOf } from "../../diagnosis/foreign-networks.ts";
import { withAgentUnit } from "../../diagnosis/migrated-remedies.ts";
import { findDnsProcess } from "../../dns/agent/process/registration.ts";
import { readDnsProcessStatus } from "../../dns/agent/process/status.ts";
import { formatHealth, formatStatus, isAgentInactive, type StatusOutput, toProse } from "../status/format.ts";
import { summarizeNode } from "../status/summary.ts";

interface StatusOptions {
  readonly runDir?: string;
  readonly json?: boolean;
  readonly network?: boolean;
  readonly verbose?: boolean;
}

export function addStatus(program: Command, app: App): void {
  program
    .command("status")
    .description("show this node's health, problems and suggested fixes; exits 1 if clients are affected")
    .option("--verbose", "show the agent's state and checks instead of the summary")
    .option("--network", "judge only the network; failing applications are listed but do not count")
    .option("--run-dir <dir>", "directory of the agent's status file (overrides the run_dir setting)")
    .option("--json", "print JSON")
    .action(async (options: StatusOptions) => {
      const output = await inspectNode(app, options);
      const { json = false, verbose = false } = options;
      if (json || verbose)
        show(app.out, json, output, () => toProse(output, formatStatus(output, Date.now(), app.features)));
      else {
        // The verdict comes first, because the summary can wait for a busy agent.
        print(app.out, toProse(output, formatHealth(output, Date.now())));
        // The API at the configured address may belong to another agent than the one that `--run-dir` selects.
        print(app.out, await summarizeNode(app, output, options.runDir === undefined));
      }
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
  // `healthy` and the exit status are part of the API, and include applications.
  const healthy = health.healthy && (network || !health.findings.some(isApplicationFailure));
  const current = agent && isAgentInactive(health.findings) ? withoutAgent(agent, app.features) : agent;
  return { ...health, healthy, networkHealthy: health.healthy, agent: current, beside, dns };
}

/** Corrects the saved status of an agent that has ended or hangs. Its totals and last observations remain. */
export function withoutAgent(saved: AgentStatus, features: readonly Feature[]): AgentStatus {
  const { cluster } = saved;
  const role = cluster?.leader && { cluster: { ...cluster, leader: { ...cluster.leader, leads: false } } };
  return Object.assign({ ...saved, ...role }, ...features.map(({ status }) => status?.withoutAgent?.(saved)));
}
