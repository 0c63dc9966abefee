import type { Fact } from "../../facts/fact.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import { FactView, type Snapshot } from "../../facts/view.ts";
import { loadSnapshot } from "../../gossip/snapshot.ts";
import { migrateLog } from "../../history/migrations/container-facts.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { hasLeft } from "../definition/contacts.ts";
import { readDefinition } from "../definition/file.ts";
import { showStoredAssignments } from "../masters/stored-assignments.ts";
import { readSavedId } from "../membership/identity.ts";
import type { Cluster } from "../networks/cluster.ts";
import { markDeparted } from "../networks/departed.ts";
import type { MemberSettings } from "../settings.ts";
import { snapshotPath, staticSnapshotPath } from "../state-paths.ts";
import { buildStaticFacts } from "../static/facts.ts";
import { clusterFromFacts } from "../view/facts-cluster.ts";

type SavedSettings = Pick<MemberSettings, "state_dir" | "overlay_mtu">;

/** A cluster and this node's ID in it. */
export interface OwnCluster {
  readonly cluster: Cluster;
  readonly node: string;
}

/**
 * Loads the cluster from the snapshot, which is at most a few seconds behind a running agent. Throws a NetError
 * `not-found` if the snapshot is missing or has no assignment for this node.
 */
export function loadSavedCluster(files: Files, config: SavedSettings): OwnCluster {
  return buildOwnCluster(files, config, loadSavedView(files, config.state_dir));
}

/** Builds the cluster from a running agent's facts. Returns undefined if they include no assignment for this node. */
export function clusterFromAgentFacts(
  files: Files,
  config: SavedSettings,
  facts: readonly Fact[],
): OwnCluster | undefined {
  const own = readSavedId(files, config.state_dir);
  if (!facts.some(({ kind, key }) => kind === "assignment" && key === own)) return undefined;
  const view = new FactView();
  view.apply(facts.map((fact) => ({ type: "put", fact })));
  return buildOwnCluster(files, config, view.snapshot());
}

function buildOwnCluster(
  files: Files,
  { state_dir: dir, overlay_mtu: mtu }: SavedSettings,
  view: Snapshot,
): OwnCluster {
  const node = readSavedId(files, dir);
  if (node === undefined) throw missingStateError(`${dir}/node-id`, "the agent has not created a node ID");
  const cluster = clusterFromFacts(view, node, mtu === 0 ? undefined : mtu);
  if (cluster === undefined)
    throw missingStateError(snapshotPath(dir), `the snapshot has no assignment for this node, ${node}`);
  const definition = readDefinition(files, dir);
  const departed = cluster.nodes.flatMap(({ name }) => (hasLeft(definition, name) ? name : []));
  return { cluster: markDeparted(cluster, node, departed), node };
}

export function loadSavedView(files: Files, stateDir: string): Snapshot {
  const path = snapshotPath(stateDir);
  const state = loadSnapshot(files, path);
  if (state === undefined) throw missingStateError(path, "the agent has not saved a snapshot");
  const view = new FactView();
  // Skip invalid facts, which the agent has already logged.
  for (const { owner, entries } of state.logs.map(migrateLog)) view.apply(changesFromGossip(owner, entries, () => {}));
  const present = new Set(state.members.map(({ name }) => name));
  const absent = state.logs.filter(({ owner }) => !present.has(owner));
  view.apply(absent.map(({ owner }) => ({ type: "owner", owner, liveness: "unreachable" })));
  showStoredAssignments(view, readDefinition(files, stateDir));
  return view.snapshot();
}

/** Returns the nodes of a static cluster, and any facts that this node has saved. */
export function loadSavedStaticView(files: Files, stateDir: string, cluster: Cluster): Snapshot {
  const logs = loadSnapshot(files, staticSnapshotPath(stateDir))?.logs ?? [];
  const view = new FactView();
  view.apply(buildStaticFacts(cluster, logs[0]?.owner ?? "", 0).map((fact) => ({ type: "put", fact })));
  for (const { owner, entries } of logs.map(migrateLog)) view.apply(changesFromGossip(owner, entries, () => {}));
  return view.snapshot();
}

export function missingStateError(path: string, reason: string): NetError {
  const remedy = "run `dcos-net status`, or select a static cluster with --nodes FILE";
  return new NetError("not-found", { tried: `read the cluster state from ${path}`, reason, remedy });
}
