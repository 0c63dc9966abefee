import type { Command } from "commander";
import { holdRunDir } from "../../agent/run-dir.ts";
import { requestApi } from "../../api/client.ts";
import type { NodeEntry } from "../../api/nodes.ts";
import { type CleanupStep, isClean, stepLines } from "../../host/cleanup/resource.ts";
import { DEFAULT_PLUGIN_DIR } from "../../host/cni-install.ts";
import type { Config } from "../../host/config.ts";
import { show } from "../../host/output.ts";
import { requireRoot } from "../../host/self.ts";
import { readStatus, statusPath } from "../../host/status-file.ts";
import { NetError } from "../../lib/error.ts";
import type { App } from "../app.ts";
import { stopService } from "../membership/service.ts";
import { readMembership, removeAll } from "../membership/settings-file.ts";
import { cleanupLog } from "./cleanup.ts";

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
\`dcos-net node forget\` on the master. Settings that you added or changed yourself are kept.`,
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
  const options = { state: true, plugins: DEFAULT_PLUGIN_DIR, log: cleanupLog(app) };
  if (!force) {
    await refuseLastMaster(config, tried);
    refuseUsed(await cleanHost({ config, kernel, files }, { ...options, dryRun: true, force }), tried);
  }
  const agent = readStatus(files, config.run_dir);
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
    const said = stepLines(steps.filter(({ did }) => did !== "removed")).join("; ");
    throw new NetError("busy", { tried, said, remedy: "fix the cause, then run `dcos-net leave` again" });
  }
  // A stale status file would be reported as an agent failure.
  files.remove(statusPath(config.run_dir));
  const left = { node: agent?.node, steps };
  const wasAlone = (agent?.cluster?.alive ?? 2) < 2;
  const rest = `To release its subnets, run this on the master: dcos-net node forget ${agent?.node}`;
  show(app.out, json, left, () => [
    ...stepLines(left.steps),
    `This host has left its cluster. ${wasAlone ? "It was the only node." : rest}`,
  ]);
}

/** The last master must stay, because only a master can allocate subnets to new nodes. */
async function refuseLastMaster(config: Config, tried: string): Promise<void> {
  if (config.role !== "master" || config.api_address === "") return;
  const api = { address: config.api_address, port: config.api_port };
  const nodes = (await requestApi(api, "/v1/nodes").catch(() => [])) as readonly NodeEntry[];
  const alive = nodes.filter(({ status }) => status === "alive");
  if (alive.length < 2 || alive.filter(({ role }) => role === "master").length > 1) return;
  throw new NetError("conflict", {
    tried,
    said: `this node is the only master, so no host could join the remaining nodes (${alive.length - 1} alive)`,
    remedy: "remove the other nodes first, or use --force",
  });
}

function refuseUsed(steps: readonly CleanupStep[], tried: string): void {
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
