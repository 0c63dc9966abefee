import { FactView, type Snapshot } from "../../facts/view.ts";
import { loadSnapshot } from "../../gossip/snapshot.ts";
import { addPoolFacts } from "../../history/migrations/object-facts.ts";
import { asNetError, NetError, tryOr } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { Services } from "../../lib/services.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { restoreAllocations } from "../allocation/backup.ts";
import { openUncheckedStore, restoreMarkerPath, storePath } from "../allocation/open-store.ts";
import { ClusterDefinition } from "../definition/definition.ts";
import { definitionPath, loadDefinitionFile, unreadableDefinitionPath } from "../definition/file.ts";
import { activeNetwork } from "../masters/records.ts";
import { loadSavedView, missingStateError } from "../saved/cluster.ts";
import type { MemberSettings } from "../settings.ts";
import { snapshotPath } from "../state-paths.ts";
import { createBackup } from "./create.ts";
import { setsRequiredEncryption } from "./encryption.ts";
import type { ClusterBackup } from "./format.ts";
import { planRestore, type RestoreSummary } from "./restore.ts";

/** Limits how long a restore waits for an unavailable engine. */
const RESTORE_LIMIT_MS = 30_000;
const WRITER = "dcos-net overlay restore";

export interface OfflineRestoreOptions extends Pick<Services, "files" | "log" | "clock"> {
  readonly config: Pick<MemberSettings, "state_dir" | "overlay_store">;
  /** Returns the reason why this host cannot encrypt, if any. */
  readonly findEncryptionProblem?: () => { readonly cause: string; readonly remedy: string } | undefined;
}

/** Creates a backup from the state directory. Throws a NetError if the state is missing or incomplete. */
export function loadSavedBackup(files: Files, stateDir: string): ClusterBackup {
  const { records, damage, hasSynced } = loadDefinitionFile(files, stateDir);
  if (damage !== undefined || (!hasSynced && files.stat(unreadableDefinitionPath(stateDir)) !== undefined)) {
    const reason = damage ?? "the file was damaged, and no other node has replaced the lost records yet";
    throw new NetError("invalid", {
      tried: `back up ${definitionPath(stateDir)}`,
      reason,
      remedy: "take the backup on another node",
    });
  }
  const view =
    activeNetwork(records) === undefined ? loadSavedView(files, stateDir) : loadOptionalView(files, stateDir);
  addPoolFacts(records, tryOr(() => loadSnapshot(files, snapshotPath(stateDir)), undefined) ?? { logs: [] });
  const backup = createBackup(records, view);
  if (backup === undefined) throw missingStateError(snapshotPath(stateDir), "the snapshot has no assignments");
  return backup;
}

/**
 * Restores a backup into the state directory, which the caller must have locked. If the allocation store is not empty,
 * changes nothing and throws a NetError `already-exists`.
 */
export async function restoreOffline(
  backup: ClusterBackup,
  { config, files, clock, log, findEncryptionProblem }: OfflineRestoreOptions,
): Promise<RestoreSummary> {
  const { state_dir: stateDir, overlay_store: store } = config;
  const definition = new ClusterDefinition({ self: WRITER, stateDir, files, clock, log });
  try {
    const view = loadOptionalView(files, stateDir);
    const { records, allocations, summary } = planRestore(backup, definition, view);
    if (setsRequiredEncryption(records)) requireEncryptingNodes(view, findEncryptionProblem?.());
    const opened = openUncheckedStore({ store, path: storePath(stateDir), self: WRITER, files, clock });
    await restoreAllocations(opened, allocations, AbortSignal.timeout(RESTORE_LIMIT_MS));
    definition.merge(records);
    await definition.flush();
    // The agent appoints the master, because the node may have no ID yet and another master may have survived.
    await replaceDurably(files, restoreMarkerPath(stateDir), "");
    return summary;
  } finally {
    await definition.stop();
  }
}

/** Throws a NetError if this host or a node in its saved view could not follow the mode `required`. */
function requireEncryptingNodes({ nodes }: Snapshot, problem: { cause: string; remedy: string } | undefined): void {
  const tried = "restore a backup that requires encryption";
  if (problem !== undefined)
    throw new NetError("unsupported", { tried, reason: problem.cause, remedy: problem.remedy });
  const names = [...nodes.values()].flatMap(({ fact: { body } }) =>
    body.encryption?.publicKey === undefined || body.encryption.problem !== undefined ? body.name : [],
  );
  if (names.length === 0) return;
  throw new NetError("conflict", {
    tried,
    reason: `these nodes have no tunnel key or cannot encrypt: ${formatList(names.sort())}`,
    remedy: "start the agent, run `dcos-net encryption set required`, and then repeat the restore",
  });
}

/** Loads the saved fact view. A missing or damaged snapshot is ignored, so that it cannot prevent a recovery. */
function loadOptionalView(files: Files, stateDir: string): Snapshot {
  try {
    return loadSavedView(files, stateDir);
  } catch (error) {
    if (asNetError(error).code === "unsupported") throw error;
    return new FactView().snapshot();
  }
}
