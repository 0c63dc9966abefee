import { createBackup } from "../../cluster/backup/create.ts";
import { formatClusterBackup, readClusterBackup, stagedBackupPath } from "../../cluster/backup/format.ts";
import { planRestore, type RestoreSummary } from "../../cluster/backup/restore.ts";
import { listPoolsWithSecrets } from "../../cluster/backup/secrets.ts";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { NetError } from "../../lib/error.ts";
import type { AgentEnvironment, FeatureContext } from "../feature.ts";
import { rawConfigurationError } from "../http/access.ts";
import { RESTORE_CHECKS } from "./state.ts";

/**
 * Returns the content of a backup file. Throws a NetError `busy` if this node's copy of the cluster definition may be
 * incomplete, or `permission` if the caller may not read all of it.
 */
export function exportBackup(
  { definition, facts }: ClusterSource,
  { isStatic, config }: AgentEnvironment,
  hasWriteAccess: boolean,
): object {
  const tried = "back up the cluster";
  if (isStatic) throw staticClusterError(tried);
  const isIncomplete =
    (definition.syncState === "pending" && !definition.storage.hasSynced) ||
    definition.storage.unrecoveredFile() !== undefined;
  const backup = isIncomplete ? undefined : createBackup(definition, facts.view.snapshot());
  if (backup === undefined) throw notSyncedError(tried);
  const [pool] = hasWriteAccess ? [] : listPoolsWithSecrets(backup);
  if (pool !== undefined) throw rawConfigurationError(tried, pool);
  return JSON.parse(formatClusterBackup({ ...backup, joinDefaults: config.join_defaults || undefined }));
}

export interface LiveRestoreSummary extends RestoreSummary {
  /** The number of `nodes` whose allocations were missing from the cluster. */
  readonly addedNodes: number;
  readonly receipt: Receipt;
}

/** Restores the backup that the CLI has placed in the state directory. */
export async function restoreStagedBackup(
  { definition, facts }: ClusterSource,
  { config, files, log, isStatic, state, features }: FeatureContext,
  id: string,
): Promise<LiveRestoreSummary> {
  const tried = "restore the backup";
  if (isStatic) throw staticClusterError(tried);
  const backup = readClusterBackup(files, stagedBackupPath(config.state_dir, id));
  if (definition.syncState === "pending") throw notSyncedError(tried);
  definition.requireWritable(tried);
  const change = definition.changes.open({ tried, force: undefined });
  await change.admit();
  const view = facts.view.snapshot();
  const { records, summary } = planRestore(backup, definition, view);
  for (const check of RESTORE_CHECKS.list(features)) await check(state, records);
  // A restore needs no place in the order of changes, because it never replaces a later one.
  definition.merge(records);
  log.info("backup restored", { nodes: summary.nodes, records: summary.records, skipped: summary.skipped.length });
  return { ...summary, addedNodes: records.length - summary.records, receipt: await change.confirm() };
}

function notSyncedError(tried: string): NetError {
  const remedy = "check `dcos-net status` and try again, or use another node";
  return new NetError("busy", { tried, reason: "this node does not have the complete cluster definition yet", remedy });
}

function staticClusterError(tried: string): NetError {
  const remedy = "copy the nodes file, and save pools with `dcos-net pool show NAME`";
  return new NetError("conflict", { tried, reason: "a static cluster is defined by its nodes file", remedy });
}
