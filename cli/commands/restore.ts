import type { Command } from "commander";
import { queryAgent } from "../../agent/cli/api-option.ts";
import { createApp, EXIT } from "../../agent/cli/app.ts";
import { HOUR_MS } from "../../agent/cli/arguments.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { ClusterBackup } from "../../cluster/backup/format.ts";
import { REBUILD_REMEDY, type RestoreSummary } from "../../cluster/backup/restore.ts";
import { systemClock } from "../../lib/clock.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { asNetError, messageOf, NetError } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { NetworkDetails, NetworkEntry } from "../../overlay/api/networks.ts";
import { openHost } from "../membership/new-host.ts";
import { findPreset } from "../membership/presets.ts";
import { describeSavedCluster, findUse, readBackupArgument, type SavedCluster } from "../membership/restore.ts";
import { type Membership, readMembership } from "../membership/settings-file.ts";
import {
  describeRestore,
  describeSkipped,
  fetchBackup,
  restoreThroughAgent,
  restoreUnlessAgentRuns,
} from "./backup.ts";
import { type InitOptions, init, planConnectivity } from "./init.ts";
import { leaveCluster, listUsedResources } from "./leave.ts";

const NO_CLUSTER =
  "this host has no cluster secret; copy the previous master's /etc/dcos-net before you start the agent, or run `dcos-net cleanup --state` and then `dcos-net init --restore FILE`";
const NO_SUBNETS =
  "no node of the backup got its subnets back; to replace this cluster with the saved one, run `dcos-net leave` and then `dcos-net init --restore FILE`";
const REAPPLY_HINT =
  "to return to the saved policies, run `dcos-net restore FILE --json | jq '[.skipped[].document // empty]' | dcos-net policy apply -`";
const NETWORKS_TIMEOUT_MS = 20_000;
const NETWORKS_POLL_MS = 200;

export function addRestore(parent: Command, app: App): void {
  parent
    .command("restore")
    .description(
      "restore lost allocations, overlays, cluster-wide settings, policies and pools; keeps changes made after the backup",
    )
    .argument("<file>", "file created by `dcos-net backup`, or - for standard input")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
Exits 1 if a part of the backup is skipped, for example because it was changed or removed later.

If the backup has other address ranges and the cluster is unused since \`init\`, this command replaces
the cluster, as \`leave\` and \`init --restore\` would.`,
    )
    .action((file: string, { json = false }: { json?: boolean }) => restore(app, readBackupArgument(file), json));
}

async function restore(app: App, backup: ClusterBackup, json: boolean): Promise<void> {
  try {
    const summary = (await restoreUnlessAgentRuns(app, backup)) ?? (await restoreThroughAgent(app, backup));
    const { config } = app.settings();
    if (config.cluster_secret_file === "" && profileOf(config).service) app.out.note(`warning: ${NO_CLUSTER}`);
    if ("addedNodes" in summary) await finishLiveRestore(app, summary);
    show(app.out, json, summary, () => [...describeSkipped(summary), describeRestore(summary)]);
    if (summary.skipped.length > 0) app.exitCode = EXIT.bad;
    if (!json && summary.skipped.some(({ document }) => document !== undefined)) app.out.note(REAPPLY_HINT);
  } catch (error) {
    const { code, tried, reason, remedy } = asNetError(error);
    if (code !== "conflict" || remedy !== REBUILD_REMEDY) throw error;
    const membership = readMembership(app.files, app.settings().config);
    if (membership?.setup?.command !== "init") throw error;
    const saved = describeSavedCluster(backup);
    const options = await planReplacement(app, membership, saved);
    if (typeof options === "string")
      throw new NetError(code, { tried, reason: `${reason}, and the cluster cannot be replaced: ${options}`, remedy });
    await replaceCluster(app, { ...options, json }, saved);
  }
}

async function finishLiveRestore(app: App, { nodes, records, skipped }: RestoreSummary): Promise<void> {
  const isSettled = () => areNetworksSettled(app).catch(() => false);
  if (records > 0 && !(await pollUntil(systemClock, NETWORKS_TIMEOUT_MS, isSettled, { fixedMs: NETWORKS_POLL_MS })))
    app.out.note("some nodes have not configured all networks yet; check `dcos-net status`");
  if (nodes === 0 && skipped.some(({ object }) => object.startsWith("node "))) app.out.note(`warning: ${NO_SUBNETS}`);
}

/** Returns true once each reachable node has configured the networks, including their Docker networks, or failed to. */
async function areNetworksSettled(app: App): Promise<boolean> {
  for (const { name, state, project } of (await queryAgent(app, {}, "/v1/networks")) as NetworkEntry[]) {
    if (state === "pending") return false;
    if (state !== "active" || project !== undefined) continue;
    const { nodes } = (await queryAgent(app, {}, `/v1/networks/${encodeURIComponent(name)}`)) as NetworkDetails;
    if (nodes.some((node) => node.state === "configuring" || node.state === "unknown")) return false;
  }
  return true;
}

/** Returns the options for `init`, or the reason to keep the cluster. */
async function planReplacement(app: App, membership: Membership, saved: SavedCluster): Promise<InitOptions | string> {
  const current = await fetchBackup(app);
  if (current === undefined) return "its agent does not respond";
  const use = findUse(app, current);
  if (use !== undefined) return use;
  if ((await listUsedResources(app)).length > 0) return "it has containers, which must be stopped first";
  const isEncrypted = ({ encryption }: SavedCluster): boolean => encryption?.mode === "required";
  const encrypt = isEncrypted(describeSavedCluster(current)) && !isEncrypted(saved);
  const options = { ...recoverOptions(membership), encrypt };
  return planConnectivity(app, openHost(app, "restore the backup"), options, saved).then(
    () => options,
    (error: unknown) => asNetError(error).reason ?? messageOf(error),
  );
}

/** The ranges of a running cluster cannot change, so the backup needs a cluster of its own. */
async function replaceCluster(app: App, options: InitOptions, saved: SavedCluster): Promise<void> {
  app.out.note("this unused cluster has other address ranges than the backup; replacing it and its join tokens");
  app.out.note("if this does not finish, run `dcos-net leave` and then `dcos-net init --restore FILE`");
  await leaveCluster(app, false);
  const reloaded = createApp(app.features, app.out, app.env);
  reloaded.configFile = app.configFile;
  await init(reloaded, options, saved);
}

function recoverOptions({ settings, setup }: Membership): InitOptions {
  const { join_defaults = "", public_address, advertise_address, mesos_master, mesos_agent } = settings;
  const preset = findPreset(String(join_defaults));
  const address = public_address ?? advertise_address;
  return {
    ttl: setup?.ttl ?? HOUR_MS,
    ...(setup?.uses !== undefined && { uses: setup.uses }),
    preset,
    ...(address !== undefined && { advertiseAddr: String(address) }),
    ...(mesos_master !== undefined && { mesosMaster: String(mesos_master) }),
    ...(mesos_agent !== undefined && { mesosAgent: String(mesos_agent) }),
  };
}
