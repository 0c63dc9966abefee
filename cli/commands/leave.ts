import type { Command } from "commander";
import { rejectInDcosMode } from "../../agent/cleanup/dcos-mode.ts";
import {
  type CleanupStep,
  cleanUp,
  formatCleanupSteps,
  isClean,
  PROTECTS_CONTAINERS,
} from "../../agent/cleanup/resource.ts";
import { findConfigFile } from "../../agent/cli/app.ts";
import { formatCount, show } from "../../agent/cli/output.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { hasUnfinishedLeave, leaveMarkerPath } from "../../agent/host/membership-files.ts";
import { requireRoot } from "../../agent/host/self.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { historyPath, holdRunDir } from "../../agent/run-dir.ts";
import { type AgentStatus, readStatus, statusPath } from "../../agent/status/status-file.ts";
import { stateResources } from "../../containers/cleanup/files.ts";
import { DEFAULT_PLUGIN_DIR } from "../../containers/cni-install.ts";
import { formatRemoveCommand, ProjectRecords } from "../../containers/compose/agent/records.ts";
import type { ProjectRecord } from "../../containers/compose/api.ts";
import { NetError } from "../../lib/error.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import { isRemoved } from "../membership/existing.ts";
import { listNodes } from "../membership/nodes.ts";
import { stopService } from "../membership/service.ts";
import { removeAll, restoreMembership } from "../membership/settings-file.ts";
import { createCleanupLog } from "./cleanup.ts";

interface Options {
  readonly force?: boolean;
  readonly json?: boolean;
  readonly verbose?: boolean;
}

interface Departure {
  readonly node: string | undefined;
  readonly steps: readonly CleanupStep[];
  /** The Compose projects whose override files still name the cluster's networks. */
  readonly projects: readonly ProjectRecord[];
  /** Tells the operator what to do next. */
  readonly hint: string;
}

export function addLeave(program: Command, app: App): void {
  program
    .command("leave")
    .description("remove this host from the cluster and undo `init` or `join`")
    .option("--force", "leave even if this is the last master or containers will be disconnected")
    .option("--verbose", "list each removed resource")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
The other nodes are notified immediately. This node's subnets stay reserved until you run
\`dcos-net node forget\` on another node. Settings that you added or changed yourself are kept.
If the command fails or is interrupted, run it again.`,
    )
    .action((options: Options) => leave(app, options));
}

async function leave(app: App, { force = false, json = false, verbose = false }: Options): Promise<void> {
  const { node, steps, projects, hint } = await leaveCluster(app, force);
  const composeProjects = projects.map(({ project, directory }) => ({ project, directory }));
  show(app.out, json, { node, steps, composeProjects }, () => [
    ...(verbose ? formatCleanupSteps(steps) : summarizeSteps(steps)),
    ...projects.map(
      (record) => `To run project ${record.project} on plain Docker, run: ${formatRemoveCommand(record)}`,
    ),
    `This host has left its cluster. ${hint}`,
  ]);
}

/** All steps have succeeded, because `leaveCluster` throws otherwise. */
function summarizeSteps(steps: readonly CleanupStep[]): string[] {
  return [
    `Removed ${formatCount(steps.length, "resource")}, including the cluster's settings and state.`,
    ...steps.flatMap(({ followUp }) => followUp ?? []),
  ];
}

export async function leaveCluster(app: App, force: boolean): Promise<Departure> {
  const tried = "leave the cluster";
  requireRoot(tried);
  const { files } = app;
  const { config } = app.settings();
  rejectInDcosMode(config, tried);
  const membership = await restoreMembership(files, config, findConfigFile(app));
  if (membership === undefined) throw noMembershipError(config, tried);
  const agent = readStatus(files, config.run_dir);
  const nodes = await listNodes(config);
  const peers = nodes?.filter(({ self, status }) => self !== true && status !== "left");
  // Prefer the role that the agent reports, because `node promote` changes the role without changing the settings.
  const role = nodes?.find(({ self }) => self === true)?.role ?? config.role;
  const wasRemoved = isRemoved(files, config, agent?.node);
  if (!force) {
    const isMember = !wasRemoved && !hasUnfinishedLeave(files, config.state_dir);
    if (role === "master" && isMember) rejectIfLastMaster(peers, agent, tried);
    rejectIfInUse(await listUsedResources(app), tried);
  }
  const projects = new ProjectRecords(files, config.state_dir)
    .list()
    .filter(({ overrideFile }) => files.stat(overrideFile) !== undefined);
  await replaceDurably(files, leaveMarkerPath(config.state_dir), "");
  await stopService(agent?.process);
  const lock = holdRunDir(files, config.run_dir, process.pid, { tried, remedy: "stop the agent first" });
  const steps: CleanupStep[] = [];
  const record = (results: readonly CleanupStep[]): void => {
    steps.push(...results);
    if (isClean(results)) return;
    const reason = formatCleanupSteps(results.filter(({ did }) => did !== "removed")).join("; ");
    const remedy = `fix the cause, then run \`dcos-net leave${force ? " --force" : ""}\` again`;
    throw new NetError("busy", { tried, reason, remedy });
  };
  try {
    // Each step runs only if the earlier steps have succeeded. The settings and the state outlive the resources, so
    // that a repeated command can find the remaining resources, or a restarted agent can restore the removed ones.
    record(await cleanResources(app, { dryRun: false, force }));
    record((await removeAll(files, membership)).map((what) => ({ what, did: "removed" })));
    // Remove the status file, or `dcos-net status` would report that the agent has failed.
    files.remove(statusPath(config.run_dir));
    files.remove(historyPath(config.run_dir));
    for (const resource of stateResources(config)) record(await cleanUp([resource], { dryRun: false, force }));
  } finally {
    lock.release();
  }
  const wasOnlyNode = (peers?.length ?? countPeers(agent)) === 0;
  const forgetHint = `To release its subnets, run this on another node: dcos-net node forget ${agent?.node ?? "NODE"}`;
  const memberHint = wasOnlyNode ? "It was the only node." : forgetHint;
  const hint = wasRemoved ? "To rejoin, run `dcos-net join` with a new token." : memberHint;
  return { node: agent?.node, steps, projects, hint };
}

/** Counts the other members in the agent's last status, including any that are down or have left. */
function countPeers(agent: AgentStatus | undefined): number | undefined {
  return agent?.cluster && agent.cluster.alive + agent.cluster.unreachable - 1;
}

/**
 * Throws a NetError if this node is the last master and other nodes remain, because the master stores their
 * allocations. Nodes that are down count too, because they still use their subnets.
 */
function rejectIfLastMaster(
  peers: readonly NodeEntry[] | undefined,
  agent: AgentStatus | undefined,
  tried: string,
): void {
  if (peers === undefined) {
    if ((countPeers(agent) ?? 0) <= 0) return;
    throw new NetError("unavailable", {
      tried,
      reason: "the cluster may have other nodes, and the agent's API is unavailable to check for another master",
      remedy: "start the agent with its API enabled, or use --force",
    });
  }
  const alive = peers.filter(({ status }) => status === "alive");
  if (peers.length === 0 || alive.some(({ role }) => role === "master")) return;
  const down = peers.length === alive.length ? "" : `, ${peers.length - alive.length} unreachable`;
  throw new NetError("conflict", {
    tried,
    reason: `this node is the only master, so no host could join the remaining nodes (${alive.length} alive${down})`,
    remedy:
      "to keep the cluster, first promote another node with `dcos-net node promote NODE`. " +
      "To dissolve the cluster, first run `dcos-net leave` on the other nodes, and run `dcos-net node forget NODE` here for any that will not return. " +
      "To leave anyway, use --force",
  });
}

async function cleanResources(app: App, mode: { dryRun: boolean; force: boolean }): Promise<CleanupStep[]> {
  const { kernel, files, features } = app;
  const { cleanHost } = await import("../../containers/cleanup/clean-host.ts");
  const options = { state: false, plugins: DEFAULT_PLUGIN_DIR, log: createCleanupLog(app), features, ...mode };
  return cleanHost({ config: app.settings().config, kernel, files }, options);
}

/** Lists the resources that containers still use. */
export async function listUsedResources(app: App): Promise<CleanupStep[]> {
  const steps = await cleanResources(app, { dryRun: true, force: false });
  // Protections are kept only together with another resource, and their long list would hide that resource.
  return steps.filter(({ reason }) => reason !== undefined && reason !== PROTECTS_CONTAINERS);
}

function rejectIfInUse(used: readonly CleanupStep[], tried: string): void {
  if (used.length === 0) return;
  throw new NetError("busy", {
    tried,
    reason: used.map(({ what, reason }) => `${what}: ${reason}`).join("; "),
    remedy: "remove the containers first (see `dcos-net ps`), or use --force",
  });
}

function noMembershipError({ cluster_secret_file }: Config, tried: string): NetError {
  if (cluster_secret_file === "") {
    return new NetError("not-found", { tried, reason: "this host is not in a cluster", remedy: "no action is needed" });
  }
  return new NetError("unsupported", {
    tried,
    reason: "this host has no record of `init` or `join`, so the changes to undo are unknown",
    remedy: "stop the agent, run `dcos-net cleanup --state`, and remove the cluster_secret_file setting",
  });
}
