import type { Command } from "commander";
import { holdRunDir } from "../../agent/run-dir.ts";
import { askApi } from "../../api/client.ts";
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

/** `dcos-net leave`: the reverse of `init` and `join`. */
export function addLeave(program: Command, app: App): void {
  program
    .command("leave")
    .description("take this host out of its cluster, and back what `init` or `join` did to it")
    .option("--force", "also with containers on the overlays, which lose their network, and as the last master")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
The others know at once that it goes. What it held of the overlays stays reserved until \`dcos-net node forget\` on the
master. Settings that were there before stay, as do those that were changed since.`,
    )
    .action((options: Options) => leave(app, options));
}

async function leave(app: App, { force = false, json = false }: Options): Promise<void> {
  const tried = "leave the cluster";
  requireRoot(tried);
  const { kernel, files } = app;
  const { config } = app.settings();
  const membership = readMembership(files, config);
  if (membership === undefined) throw notOurs(config, tried);
  const { cleanHost } = await import("../../agent/clean-host.ts");
  const options = { state: true, plugins: DEFAULT_PLUGIN_DIR, log: cleanupLog(app) };
  if (!force) {
    await refuseLastMaster(config, tried);
    refuseUsed(await cleanHost({ config, kernel, files }, { ...options, dryRun: true, force }), tried);
  }
  const agent = readStatus(files, config.run_dir);
  await stopService(agent?.process);
  const lock = holdRunDir(files, config.run_dir, process.pid, { tried, remedy: "stop it first" });
  let steps: CleanupStep[];
  try {
    // The settings first, so that no agent starts from them again. What was done to the host is remembered to the end.
    steps = removeAll(files, membership).map((what) => ({ what, did: "removed" }));
    steps.push(...(await cleanHost({ config, kernel, files }, { ...options, dryRun: false, force })));
  } finally {
    lock.release();
  }
  if (!isClean(steps)) {
    const said = stepLines(steps.filter(({ did }) => did !== "removed")).join("; ");
    throw new NetError("busy", { tried, said, remedy: "see to that, then type `dcos-net leave` again" });
  }
  // What the agent last said of itself would look like a failure.
  files.remove(statusPath(config.run_dir));
  const left = { node: agent?.node, steps };
  const wasAlone = (agent?.cluster?.alive ?? 2) < 2;
  const rest = `To give what it held to others type on the master: dcos-net node forget ${agent?.node}`;
  show(app.out, json, left, () => [
    ...stepLines(left.steps),
    `This host has left its cluster. ${wasAlone ? "It was the only one there." : rest}`,
  ]);
}

/** Nobody else can give addresses to new nodes. */
async function refuseLastMaster(config: Config, tried: string): Promise<void> {
  if (config.role !== "master" || config.api_address === "") return;
  const api = { address: config.api_address, port: config.api_port };
  const nodes = (await askApi(api, "/v1/nodes").catch(() => [])) as readonly NodeEntry[];
  const alive = nodes.filter(({ status }) => status === "alive");
  if (alive.length < 2 || alive.filter(({ role }) => role === "master").length > 1) return;
  throw new NetError("conflict", {
    tried,
    said: `it is the only master, and ${alive.length - 1} other nodes are alive: no host could join them any more`,
    remedy: "let those leave first, or give --force",
  });
}

function refuseUsed(steps: readonly CleanupStep[], tried: string): void {
  const used = steps.filter(({ reason }) => reason !== undefined);
  if (used.length === 0) return;
  throw new NetError("busy", {
    tried,
    said: used.map(({ what, reason }) => `${what}: ${reason}`).join("; "),
    remedy: "remove the containers first, or give --force",
  });
}

function notOurs({ cluster_secret_file }: Config, tried: string): NetError {
  if (cluster_secret_file === "") {
    return new NetError("not-found", { tried, said: "this host is in none", remedy: "there is nothing to do" });
  }
  return new NetError("unsupported", {
    tried,
    said: "this host was set up by hand, so it isn't known what was there before",
    remedy: "stop its agent, type `dcos-net cleanup --state`, and take cluster_secret_file out of the settings",
  });
}
