import type { Snapshot } from "../../facts/view.ts";
import { upgradeRecords } from "../../history/migrations/records.ts";
import { formatIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { adopt } from "../allocation/adopt.ts";
import type { Allocations } from "../allocation/backup.ts";
import { resolveNetwork, toSpecs } from "../allocation/desired-network.ts";
import { findObstacles, reconfigure } from "../allocation/reconfigure.ts";
import { buildRegistry, createDraft, type Draft, type NodeRecord } from "../allocation/registry.ts";
import { serializeRecord } from "../allocation/stored.ts";
import { allocationKind } from "../definition/kinds/allocation.ts";
import { overlayKind, VTEP_KEY, vtepKind } from "../definition/kinds/overlay.ts";
import { policyKind } from "../definition/kinds/policy.ts";
import { poolKind } from "../definition/kinds/pool.ts";
import { settingKind } from "../definition/kinds/setting.ts";
import {
  anonymousRecord,
  type DefinitionRecord,
  encodeRecord,
  listChanges,
  withChanges,
} from "../definition/record.ts";
import { type DefinitionReader, RecordSet } from "../definition/record-set.ts";
import { belongsInBackup, currentAllocations } from "./create.ts";
import { omitWeakerEncryption } from "./encryption.ts";
import type { ClusterBackup } from "./format.ts";

const SUPERSEDED = "the cluster has a later change";
/** The remedy for a backup whose address ranges differ from those of the cluster. */
export const REBUILD_REMEDY =
  "to discard this cluster and rebuild the saved one, run `dcos-net leave` and then `dcos-net init --restore FILE`; nothing was changed";

export interface RestoreSummary {
  /** Number of nodes in the backup whose allocations are in effect after the restore. */
  readonly nodes: number;
  /** Number of other records that the restore added or replaced. */
  readonly records: number;
  /** The parts of the backup that were not restored. */
  readonly skipped: readonly Skipped[];
}

interface Skipped {
  readonly object: string;
  readonly reason: string;
  /** The saved version of a policy. */
  readonly document?: unknown;
}

export interface RestorePlan {
  /** The records to merge into the cluster definition. */
  readonly records: readonly DefinitionRecord[];
  /** All allocations after the restore, for a master's empty store. */
  readonly allocations: Allocations;
  readonly summary: RestoreSummary;
}

/**
 * Combines a backup with the node's current state. A restore adds missing data; it never renumbers a node or undoes a
 * later change. Throws a NetError `conflict` if the backup's overlays do not fit the existing allocations.
 */
export function planRestore(backup: ClusterBackup, definition: DefinitionReader, view: Snapshot): RestorePlan {
  const current = currentAllocations(definition, view);
  const isKnown = (id: string): boolean =>
    view.assignments.has(id) || definition.record(allocationKind, id) !== undefined;
  // A rebuilt cluster knows none of the backup's nodes. Its record versions are unrelated to the versions in the
  // backup, so the restored records get a new version that overrides the cluster's defaults.
  const isRebuilt = current !== undefined && !backup.allocations.records.some(({ id }) => isKnown(id));
  const merged = RecordSet.from(definition.records());
  const records: DefinitionRecord[] = [];
  const { kept, skipped: weaker } = omitWeakerEncryption(savedRecords(backup), definition);
  const skipped: Skipped[] = [...weaker];
  // Later changes must also exceed the backup's versions, or a second restore would undo them.
  const version = kept.reduce((max, saved) => Math.max(max, saved.version), merged.maxVersion) + 1;
  for (const saved of kept) {
    const stored = merged.find(saved.kind, saved.key)?.record;
    if (stored !== undefined && Bun.deepEquals(stored.value, saved.value)) continue;
    // A cluster has no default policies or pools, so the later version wins even in a rebuilt one.
    const overrides = isRebuilt && saved.kind !== policyKind.name && saved.kind !== poolKind.name;
    const record = withChanges(overrides ? { ...saved, version } : saved, listChanges(stored));
    if (merged.add(encodeRecord(record))) records.push(record);
    else skipped.push(...describeSuperseded(record));
  }
  const restoredRecords = records.length;
  const draft = current
    ? applyOverlays(current, definition, merged)
    : createDraft(buildRegistry(backup.allocations.network, []));
  let nodes = 0;
  for (const saved of backup.allocations.records) {
    const reason = restoreNode(draft, saved, isKnown(saved.id) && current !== undefined);
    if (reason === undefined) nodes += 1;
    else skipped.push({ object: `node ${saved.id}`, reason });
    const added = isKnown(saved.id) ? undefined : draft.records.get(saved.id);
    // Use the lowest epoch, so that any copy of the record that another node still has takes precedence.
    if (added) records.push(anonymousRecord(allocationKind, added.id, { epoch: 1, node: serializeRecord(added) }));
  }
  const epoch = Math.max(backup.allocations.epoch, current?.epoch ?? 0);
  const allocations = { epoch, network: draft.network, records: [...draft.records.values()] };
  return { records, allocations, summary: { nodes, records: restoredRecords, skipped } };
}

function describeSuperseded({ kind, key, value }: DefinitionRecord): Skipped[] {
  const skipped = { object: `${kind} ${key}`, reason: SUPERSEDED };
  if (kind !== policyKind.name) return [skipped];
  return typeof value === "string" ? [{ ...skipped, document: JSON.parse(value) }] : [];
}

/** Returns the backup's records, and derives records for the overlays and the tunnel if the backup has none. */
function savedRecords({ allocations, tunnel, definition }: ClusterBackup): DefinitionRecord[] {
  const { vtep, overlays } = toSpecs(allocations.network);
  const tunnelSettings = tunnel === undefined ? {} : { vxlan_vni: tunnel.vni, vxlan_port: tunnel.port };
  return RecordSet.from([
    anonymousRecord(vtepKind, VTEP_KEY, vtep),
    ...[...overlays].map(([name, spec]) => anonymousRecord(overlayKind, name, { spec })),
    ...Object.entries(tunnelSettings).map(([key, value]) => anonymousRecord(settingKind, key, { value })),
    ...upgradeRecords(definition).filter(belongsInBackup),
  ]).records();
}

/** Returns the allocations as the leader will hold them once it has applied the restored overlays. */
function applyOverlays(current: Allocations, before: DefinitionReader, after: DefinitionReader): Draft {
  const draft = createDraft(buildRegistry(current.network, current.records));
  const resolved = resolveNetwork(after, current.network);
  if (Bun.deepEquals(resolved, resolveNetwork(before, current.network))) return draft;
  const problems = [
    ...resolved.conflicts.map(({ problem }) => problem),
    ...findObstacles(draft, resolved.network, () => 0).map(({ key, reason }) => `${key}: ${reason}`),
  ];
  if (problems.length > 0) {
    throw new NetError("conflict", {
      tried: "restore the backup",
      reason: `the backup's overlays conflict with this cluster (${problems.join("; ")})`,
      remedy: REBUILD_REMEDY,
    });
  }
  reconfigure(draft, resolved.network, () => 0);
  return draft;
}

/** Adds a node's allocation unless the node already has one. Returns the reason if the allocation is not in effect. */
function restoreNode(draft: Draft, saved: NodeRecord, isKnown: boolean): string | undefined {
  const successor = saved.superseded ? undefined : draft.byAddress.get(formatIp(saved.address));
  const existing = draft.records.get(saved.id) ?? draft.records.get(successor ?? "");
  if (existing !== undefined) {
    const isSame = [...saved.subnets].every(([name, subnets]) =>
      Bun.deepEquals(existing.subnets.get(name) ?? subnets, subnets),
    );
    return isSame ? undefined : "the host now has other subnets, and keeps them";
  }
  if (isKnown) return "the node was removed after the backup";
  return adopt(draft, { ...saved, restored: true }) && "another node now holds the node's addresses";
}
