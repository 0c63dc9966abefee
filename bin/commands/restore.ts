import type { Command } from "commander";
import { createApp } from "../../agent/cli/app.ts";
import { HOUR_MS } from "../../agent/cli/arguments.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { ClusterBackup } from "../../cluster/backup/format.ts";
import { asNetError } from "../../lib/error.ts";
import { findPreset } from "../membership/presets.ts";
import { describeSavedCluster, isUnused, readBackupArgument } from "../membership/restore.ts";
import { type Membership, readMembership } from "../membership/settings-file.ts";
import {
  describeRestore,
  describeSkipped,
  fetchBackup,
  restoreThroughAgent,
  restoreUnlessAgentRuns,
} from "./backup.ts";
import { type InitOptions, init } from "./init.ts";
import { leaveCluster, listUsedResources } from "./leave.ts";

export function addRestore(parent: Command, app: App): void {
  parent
    .command("restore")
    .description(
      "restore lost allocations, overlays, cluster-wide settings, policies and pools; keeps changes made after the backup",
    )
    .argument("<file>", "file created by `dcos-net backup`, or - for standard input")
    .option("--json", "print JSON")
    .action((file: string, { json = false }: { json?: boolean }) => restore(app, readBackupArgument(file), json));
}

async function restore(app: App, backup: ClusterBackup, json: boolean): Promise<void> {
  try {
    const summary = (await restoreUnlessAgentRuns(app, backup)) ?? (await restoreThroughAgent(app, backup));
    show(app.out, json, summary, () => [...describeSkipped(summary), describeRestore(summary)]);
  } catch (error) {
    const options = asNetError(error).code === "conflict" ? await findUnusedCluster(app) : undefined;
    if (options === undefined) throw error;
    // The ranges of a running cluster cannot change, so the backup needs a cluster of its own.
    app.out.note("this unused cluster has other address ranges than the backup; replacing it and its join tokens");
    await leaveCluster(app, false);
    const reloaded = createApp(app.features, app.out, app.env);
    reloaded.configFile = app.configFile;
    const saved = describeSavedCluster(backup);
    const encrypt = options.encrypt === true && saved.encryption?.mode !== "required";
    await init(reloaded, { ...options, encrypt, json }, saved);
  }
}

/** Returns the options of `init` if the cluster contains only what that command created. */
async function findUnusedCluster(app: App): Promise<InitOptions | undefined> {
  const { config } = app.settings();
  const membership = readMembership(app.files, config);
  if (membership?.setup?.command !== "init") return undefined;
  const current = await fetchBackup(app);
  if (current === undefined || !isUnused(app, current) || (await listUsedResources(app)).length > 0) return undefined;
  return { ...recoverOptions(membership), encrypt: describeSavedCluster(current).encryption?.mode === "required" };
}

function recoverOptions({ settings, setup }: Membership): InitOptions {
  const { join_defaults = "", public_address, advertise_address, mesos_master, mesos_agent } = settings;
  const preset = findPreset(String(join_defaults));
  const address = public_address ?? advertise_address;
  return {
    ttl: setup?.ttl ?? HOUR_MS,
    ...(setup?.uses !== undefined && { uses: setup.uses }),
    ...(preset && { preset }),
    ...(address !== undefined && { advertiseAddr: String(address) }),
    ...(mesos_master !== undefined && { mesosMaster: String(mesos_master) }),
    ...(mesos_agent !== undefined && { mesosAgent: String(mesos_agent) }),
  };
}
