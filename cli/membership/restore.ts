import { resolve } from "node:path";
import * as v from "valibot";
import type { App } from "../../agent/feature.ts";
import { listNetworkRanges } from "../../cluster/allocation/network-ranges.ts";
import { storePath } from "../../cluster/allocation/open-store.ts";
import { type ClusterBackup, formatClusterBackup, readClusterBackup } from "../../cluster/backup/format.ts";
import { definitionPath, readDefinition } from "../../cluster/definition/file.ts";
import { type EncryptionSetting, encryptionKind, encryptionSchema } from "../../cluster/definition/kinds/encryption.ts";
import { settingKind } from "../../cluster/definition/kinds/setting.ts";
import type { DefinitionRecord } from "../../cluster/definition/record.ts";
import { findEngine } from "../../cluster/masters/appointments.ts";
import { listUsedRanges } from "../../cluster/networks/free-range.ts";
import { overlaps } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { asRecord } from "../../lib/formats/object.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { alreadyMemberError } from "./existing.ts";
import { parseJoinDefaults } from "./join-defaults.ts";
import type { NewHost } from "./new-host.ts";
import { findPreset, PRESETS } from "./presets.ts";
import type { Settings, SetupRecord } from "./settings-file.ts";

/** The backup from which `init --restore` rebuilds a cluster. */
export interface SavedCluster {
  readonly backup: ClusterBackup;
  /** Identifies the backup, so that a repeated command can be told from a different one. */
  readonly digest: string;
  readonly encryption: EncryptionSetting | undefined;
}

/** Reads the backup that a command line names. `-` stands for standard input. */
export function readBackupArgument(file: string): ClusterBackup {
  const path = file === "-" ? "/dev/stdin" : resolve(file);
  return readClusterBackup({ read: readTextFile }, path);
}

export function describeSavedCluster(backup: ClusterBackup): SavedCluster {
  const mode = backup.definition.find(({ kind }) => kind === encryptionKind.name)?.value;
  return {
    backup,
    digest: Bun.CryptoHasher.hash("sha256", formatClusterBackup(backup), "hex"),
    encryption: v.is(encryptionSchema, mode) ? mode : undefined,
  };
}

/** Returns the first node's settings from the preset that the saved cluster was created with. */
export function listSavedSettings({ out }: App, { backup: { joinDefaults = "" } }: SavedCluster): Settings {
  return { ...PRESETS[findPreset(joinDefaults)].master, ...parseJoinDefaults(joinDefaults, out.note) };
}

/** Describes how this host's cluster, whose backup is `current`, has been used since `init`, if at all. */
export function findUse(app: App, current: ClusterBackup): string | undefined {
  const { config } = app.settings();
  const isFromInit = ({ kind, author, value }: DefinitionRecord): boolean =>
    kind === encryptionKind.name ? author === "" : kind === settingKind.name && "seededAt" in asRecord(value);
  if (current.allocations.records.length !== 1) return "it has other nodes";
  if (findEngine({ config, definition: readDefinition(app.files, config.state_dir) }) !== undefined)
    return "it uses an external store";
  const changed = current.definition.find((record) => !isFromInit(record));
  return changed && `it has changes, such as the ${changed.kind} ${changed.key}`;
}

/** Throws a NetError if the host has the state of a previous cluster, which would take precedence over the backup. */
export function rejectLeftoverState({ files }: App, { config: { state_dir: stateDir } }: NewHost, tried: string): void {
  if ([definitionPath(stateDir), storePath(stateDir)].every((path) => files.stat(path) === undefined)) return;
  throw new NetError("already-exists", {
    tried,
    reason: `${stateDir} contains the state of a previous cluster`,
    remedy: "remove the previous state with `dcos-net cleanup --state`, and then repeat the command",
  });
}

/** Throws a NetError unless a repeated `init` has the backup of the first run. A complete setup needs no backup. */
export function checkSameBackup(record: SetupRecord, saved: SavedCluster | undefined, tried: string): void {
  if (saved === undefined ? record.isComplete || record.backup === undefined : record.backup === saved.digest) return;
  if (record.backup !== undefined && !record.isComplete)
    throw alreadyMemberError(
      tried,
      "its restore did not finish",
      "repeat `dcos-net init --restore` with the same file",
    );
  const remedy =
    "to add the backup's data, run `dcos-net restore FILE`; to replace the cluster, run `dcos-net leave` first";
  throw alreadyMemberError(tried, "the cluster was not created from this backup", remedy);
}

/** The saved ranges cannot change, and an operator may have forced an overlap, so an overlap is only a warning. */
export function listOverlapWarnings({ kernel }: App, { backup }: SavedCluster): string[] {
  const used = [...listUsedRanges(kernel), ...listUsedRanges(kernel, 6)];
  return listNetworkRanges(backup.allocations.network).flatMap(({ prefix, by }) => {
    const conflict = used.find((range) => overlaps(range.prefix, prefix));
    return conflict === undefined ? [] : `${by} overlaps ${conflict.by}`;
  });
}
