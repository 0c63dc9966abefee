import type { Command } from "commander";
import { holdRunDir } from "../../agent/run-dir.ts";
import type { NodeEntry } from "../../api/nodes.ts";
import { type CleanupStep, formatCleanupSteps, isClean } from "../../host/cleanup/resource.ts";
import { DEFAULT_PLUGIN_DIR } from "../../host/cni-install.ts";
import type { Config } from "../../host/config.ts";
import { show } from "../../host/output.ts";
import { requireRoot } from "../../host/self.ts";
import { type AgentStatus, readStatus, statusPath } from "../../host/status-file.ts";
import { NetError } from "../../lib/error.ts";
import type { App } from "../app.ts";
import { listNodes } from "../membership/nodes.ts";
import { stopService } from "../membership/service.ts";
import { readMembership, removeAll } from "../membership/settings-file.ts";
import { createCleanupLog } from "./cleanup.ts";

interface Options {
  readonly force?: boolean;
  readonly json?: boolean;
}

export function addLeave(program: Command, app: App): void {
  program
    .command("leave")
    .description("remove this host from the cluster and undo `init` or `join`")
    .option("--force", "leave even if this is the last master or containers will be disconnected")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
The other nodes are notified immediately. This node's subnets stay reserved until you run
\`dcos-net node forget\` on another node. Settings that you added or changed yourself are kept.`,
    )
    .action((options: Options) => leave(app, options));
}

async function leave(app: App, { force = false, json = false }: Options): Promise<void> {
  const tried = "leave the cluster";
  requireRoot(tried);
  const { kernel, files } = app;
  const { config } = app.settings();
  const membership = readMembership(files, config);
  if (membership === undefined) throw noMembershipError(config, tried);
  const { cleanHost } = await import("../../agent/clean-host.ts");
  const options = { state: true, plugins: DEFAULT_PLUGIN_DIR, log: createCleanupLog(app) };
  const agent = readStatus(files, config.run_dir);
  const nodes = await listNodes(config);
  const peers = nodes?.filter(({ self, status }) => self !== true && status !== "left");
  // Prefer the role that the agent reports, because `node promote` changes the role without changing the settings.
  const role = nodes?.find(({ self }) => self === true)?.role ?? config.role;
  if (!force) {
    if (role === "master") rejectIfLastMaster(peers, agent, tried);
    rejectIfInUse(await cleanHost({ config, kernel, files }, { ...options, dryRun: true, force }), tried);
  }
  await stopService(agent?.process);
  const lock = holdRunDir(files, config.run_dir, process.pid, { tried, remedy: "stop the agent first" });
  let steps: CleanupStep[];
  try {
    // Remove the settings first, so that no agent can restart with them. The membership record is removed last.
    steps = removeAll(files, membership).map((what) => ({ what, did: "removed" }));
    steps.push(...(await cleanHost({ config, kernel, files }, { ...options, dryRun: false, force })));
  } finally {
    lock.release();
  }
  if (!isClean(steps)) {
    const reason = formatCleanupSteps(steps.filter(({ did }) => did !== "removed")).join("; ");
    throw new NetError("busy", { tried, said: reason, remedy: "fix the cause, then run `dcos-net leave` again" });
  }
  // Remove the status file, or `dcos-net status` would report that the agent has failed.
  files.remove(statusPath(config.run_dir));
  const result = { node: agent?.node, steps };
  const wasOnlyNode = (peers?.length ?? countPeers(agent)) === 0;
  const forgetHint = `To release its subnets, run this on another node: dcos-net node forget ${agent?.node}`;
  show(app.out, json, result, () => [
    ...formatCleanupSteps(result.steps),
    `This host has left its cluster. ${wasOnlyNode ? "It was the only node." : forgetHint}`,
  ]);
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
      said: "the cluster may have other nodes, and the agent's API is unavailable to check for another master",
      remedy: "start the agent with its API enabled, or use --force",
    });
  }
  const alive = peers.filter(({ status }) => status === "alive");
  if (peers.length === 0 || alive.some(({ role }) => role === "master")) return;
  const down = peers.length === alive.length ? "" : `, ${peers.length - alive.length} unreachable`;
  throw new NetError("conflict", {
    tried,
    said: `this node is the only master, so no host could join the remaining nodes (${alive.length} alive${down})`,
    remedy:
      "to keep the cluster, first promote another node with `dcos-net node promote NODE`. " +
      "To dissolve the cluster, first run `dcos-net leave` on the other nodes, and run `dcos-net node forget NODE` here for any that will not return. " +
      "To leave anyway, use --force",
  });
}

function rejectIfInUse(steps: readonly CleanupStep[], tried: string): void {
  const used = steps.filter(({ reason }) => reason !== undefined);
  if (used.length === 0) return;
  throw new NetError("busy", {
    tried,
    said: used.map(({ what, reason }) => `${what}: ${reason}`).join("; "),
    remedy: "remove the containers first, or use --force",
  });
}

function noMembershipError({ cluster_secret_file }: Config, tried: string): NetError {
  if (cluster_secret_file === "") {
    return new NetError("not-found", { tried, said: "this host is not in a cluster", remedy: "no action is needed" });
  }
  return new NetError("unsupported", {
    tried,
    said: "this host was set up manually, so its previous state is unknown",
    remedy: "stop the agent, run `dcos-net cleanup --state`, and remove the cluster_secret_file setting",
  });
}
