import { fchmodSync, fstatSync } from "node:fs";
import { resolve } from "node:path";
import type { Command } from "commander";
import { queryAgent } from "../../agent/cli/api-option.ts";
import { formatCount, show } from "../../agent/cli/output.ts";
import type { LiveRestoreSummary } from "../../agent/definition/backups.ts";
import type { App } from "../../agent/feature.ts";
import {
  type ClusterBackup,
  formatClusterBackup,
  parseClusterBackup,
  stagedBackupPath,
} from "../../cluster/backup/format.ts";
import { loadSavedBackup, restoreOffline } from "../../cluster/backup/offline.ts";
import type { RestoreSummary } from "../../cluster/backup/restore.ts";
import { listPoolsWithSecrets } from "../../cluster/backup/secrets.ts";
import { lockStateDir } from "../../cluster/prepare.ts";
import { systemClock } from "../../lib/clock.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { FileLock } from "../../lib/storage/files.ts";
import { findEncryptionProblem } from "../../overlay/encryption/agent/wireguard/support.ts";
import { createCleanupLog } from "./cleanup.ts";

const STDOUT = 1;

interface Options {
  readonly json?: boolean;
}

export function addBackup(parent: Command, app: App): void {
  parent
    .command("backup")
    .description(
      "save the allocations, overlays, cluster-wide settings, policies and pools to a file; works on any node",
    )
    .argument("<file>", "file to create, or - for standard output")
    .option("--json", "print JSON")
    .action((file: string, options: Options) => backUp(app, file, options));
}

async function backUp(app: App, file: string, { json = false }: Options): Promise<void> {
  const { config } = app.settings();
  const backup = (await fetchBackup(app)) ?? loadSavedBackup(app.files, config.state_dir);
  const text = formatClusterBackup({ ...backup, joinDefaults: config.join_defaults || backup.joinDefaults });
  const poolsWithSecrets = listPoolsWithSecrets(backup);
  if (poolsWithSecrets.length > 0 && !json)
    app.out.note(
      `keep this backup secret, because these pools can contain credentials: ${formatList(poolsWithSecrets)}`,
    );
  if (file === "-") {
    // A shell creates the target of a redirection readable by everyone.
    if (fstatSync(STDOUT).isFile()) fchmodSync(STDOUT, 0o600);
    app.out.line(text.trimEnd());
    return;
  }
  const path = resolve(file);
  if (!app.files.create(path, text, 0o600)) {
    const remedy = "choose another name, or remove the file first";
    throw new NetError("already-exists", { tried: `write ${path}`, reason: "the file already exists", remedy });
  }
  await app.files.flush(path);
  const result = {
    file: path,
    nodes: backup.allocations.records.length,
    records: backup.definition.length,
    poolsWithSecrets,
  };
  show(app.out, json, result, () => [`saved ${describeContent(result)} to ${path}`]);
}

/**
 * Fetches the backup from the agent, whose state is newer than the saved files. Returns undefined if the agent cannot
 * be queried.
 */
export async function fetchBackup(app: App): Promise<ClusterBackup | undefined> {
  try {
    const response = await queryAgent(app, {}, "/v1/backup");
    return parseClusterBackup(Buffer.from(JSON.stringify(response)), "the agent's backup");
  } catch (error) {
    if (["unavailable", "unsupported"].includes(asNetError(error).code)) return undefined;
    throw error;
  }
}

/** Restores a backup into the state directory. Returns undefined if an agent uses that directory. */
export async function restoreUnlessAgentRuns(app: App, backup: ClusterBackup): Promise<RestoreSummary | undefined> {
  const offline = {
    config: app.settings().config,
    files: app.files,
    clock: systemClock,
    log: createCleanupLog(app),
    findEncryptionProblem: () => findEncryptionProblem(app.kernel),
  };
  const lock = lockUnlessAgentRuns(app);
  return lock && restoreOffline(backup, offline).finally(() => lock.release());
}

export function describeSkipped({ skipped }: RestoreSummary): string[] {
  return skipped.map(({ object, reason }) => `skipped ${object}: ${reason}`);
}

export function describeRestore(summary: RestoreSummary | LiveRestoreSummary): string {
  if (!("addedNodes" in summary)) {
    return `restored ${describeContent(summary)}; start the agent on this node and on each master`;
  }
  const { addedNodes, records, skipped } = summary;
  if (addedNodes + records > 0) return `restored ${describeContent({ nodes: addedNodes, records })}`;
  return `nothing was restored: the cluster already has ${skipped.length === 0 ? "all" : "the other"} data in the backup`;
}

function lockUnlessAgentRuns(app: App): FileLock | undefined {
  try {
    return lockStateDir(app.settings().config, app.files);
  } catch (error) {
    if (asNetError(error).code === "conflict") return undefined;
    throw error;
  }
}

export async function restoreThroughAgent(app: App, backup: ClusterBackup): Promise<LiveRestoreSummary> {
  const id = crypto.randomUUID();
  const path = stagedBackupPath(app.settings().config.state_dir, id);
  try {
    app.files.write(path, formatClusterBackup(backup), 0o600);
    return (await queryAgent(app, {}, "/v1/restore", { id })) as LiveRestoreSummary;
  } finally {
    app.files.remove(path);
  }
}

export function describeContent({ nodes, records }: Pick<RestoreSummary, "nodes" | "records">): string {
  return `the allocations of ${formatCount(nodes, "node")} and ${formatCount(records, "other record")}`;
}
