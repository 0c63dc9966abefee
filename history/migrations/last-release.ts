import type { Config } from "../../agent/config/config.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { readNodeId } from "../../cluster/allocation/node-id.ts";
import { nodeIdPath, snapshotPath, staticSnapshotPath } from "../../cluster/state-paths.ts";
import { planCniFileChanges } from "../../cni/managed-files.ts";
import { factName } from "../../facts/fact.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import { loadSnapshot } from "../../gossip/snapshot.ts";
import { tryOr } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";

/** The first two releases both report this version. */
export const FIRST_VERSION = "0.1.0";

type Paths = Pick<Config, "state_dir" | "run_dir" | "cni_dir" | "cluster_secret_file">;

/** Returns the version of the agent that runs or last ran on this host, or undefined on a new host. */
export function findLastRelease(files: Files, config: Paths): string | undefined {
  // The status file alone proves nothing, because `cleanup --state` of 0.1.0 left it behind.
  if (!hasAgentRun(files, config)) return undefined;
  const reported = tryOr(() => readStatus(files, config.run_dir), undefined)?.release;
  // Every later agent creates at least one of these files.
  const isLater = files.list(config.state_dir).some((name) => ["identity.pem", "cni_dir.paths"].includes(name));
  return (
    reported ?? tryOr(() => readSavedRelease(files, config.state_dir), undefined) ?? (isLater ? "0.3.0" : FIRST_VERSION)
  );
}

/** Looks for files that only an agent writes. `init`, `join`, `migrate` and `overlay restore` also create state. */
function hasAgentRun(files: Files, { state_dir: dir, cni_dir, cluster_secret_file }: Paths): boolean {
  const exists = (path: string): boolean => files.stat(path) !== undefined;
  if ([snapshotPath(dir), staticSnapshotPath(dir), `${dir}/l4lb-dataplanes`].some(exists)) return true;
  if (cluster_secret_file !== "" && !exists(nodeIdPath(dir))) return false;
  // In a static cluster, the first release wrote nothing to disk except the CNI files.
  return planCniFileChanges(files, cni_dir, new Map()).remove.length > 0;
}

function readSavedRelease(files: Files, stateDir: string): string | undefined {
  const savedAt = (path: string): bigint => files.stat(path)?.modifiedNs ?? -1n;
  const isStatic = savedAt(staticSnapshotPath(stateDir)) > savedAt(snapshotPath(stateDir));
  const logs = loadSnapshot(files, isStatic ? staticSnapshotPath(stateDir) : snapshotPath(stateDir))?.logs ?? [];
  const id = isStatic ? logs[0]?.owner : readNodeId(files, nodeIdPath(stateDir));
  if (id === undefined) return undefined;
  const name = factName({ kind: "node", key: id });
  const entries = logs.find(({ owner }) => owner === id)?.entries.filter(({ key }) => key === name) ?? [];
  const [change] = changesFromGossip(id, entries, () => {});
  return change?.type === "put" && change.fact.kind === "node" ? change.fact.body.versions["dcos-net"] : undefined;
}
