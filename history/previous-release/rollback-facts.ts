import type { Config } from "../../agent/config/config.ts";
import { readSavedId } from "../../cluster/membership/identity.ts";
import { ClusterMember } from "../../cluster/membership/member.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { snapshotPath, staticSnapshotPath } from "../../cluster/state-paths.ts";
import { factName } from "../../facts/fact.ts";
import { loadSnapshot, saveSnapshot } from "../../gossip/snapshot.ts";
import { replayTail, tailPath } from "../../gossip/snapshot-tail.ts";
import type { SavedLog } from "../../gossip/state.ts";
import type { Clock } from "../../lib/clock.ts";
import { readField } from "../../lib/formats/shape.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import type { Files } from "../../lib/storage/files.ts";
import { isOfNewKind, parseValue, replaceEntries } from "../migrations/container-facts.ts";
import { switchForm } from "./facts.ts";

export const ROLLBACK_PATH = "/v1/rollback";
export const MAX_ANNOUNCEMENT_MS = 15_000;
const POLL_MS = 50;

/**
 * Makes all nodes publish the facts of release 0.5.0, so that this node has them when that release starts. Returns the
 * names of the nodes that have not done so, because their agent is absent or slow.
 */
export async function announceRollback(source: ClusterSource, clock: Clock): Promise<string[]> {
  const member = source.facts;
  if (!(member instanceof ClusterMember)) return [];
  source.publishFields({ isRollingBack: true });
  const { replica } = member.gossip;
  const listPending = (): string[] =>
    [...replica.owners()].filter((owner) => replica.facts(owner).some(({ key }) => isOfNewKind(key)));
  const deadline = clock.monotonic() + MAX_ANNOUNCEMENT_MS;
  while (listPending().some((owner) => member.isAlive(owner)) && clock.monotonic() < deadline)
    await sleep(clock, POLL_MS);
  return listPending().map((owner) => member.view.snapshot().nodes.get(owner)?.fact.body.name ?? owner);
}

/** Converts the snapshot of an agent that has stopped without the announcement. */
export async function convertSnapshot(files: Files, { state_dir: dir, cluster_secret_file }: Config): Promise<void> {
  const isStatic = cluster_secret_file === "";
  const path = isStatic ? staticSnapshotPath(dir) : snapshotPath(dir);
  const saved = loadSnapshot(files, path);
  const state = saved && replayTail(files, path, saved);
  const self = isStatic ? state?.logs[0]?.owner : readSavedId(files, dir);
  const own = state?.logs.find(({ owner }) => owner === self);
  const hasRecords = ({ entries }: SavedLog): boolean => entries.some(({ key }) => isOfNewKind(key));
  if (state === undefined || own === undefined || hasAnnounced(own) || !state.logs.some(hasRecords)) return;
  const converted = replaceEntries(own, [...own.entries, ...switchForm(own.entries, true)]);
  const peers = state.logs.filter((log) => log !== own);
  // Without its peers' logs, that release waits for them. With unreadable logs, it would remove their backends.
  await saveSnapshot(files, path, { ...state, logs: [converted, ...(peers.some(hasRecords) ? [] : peers)] });
  files.remove(tailPath(path));
}

function hasAnnounced({ owner, entries }: SavedLog): boolean {
  const value = entries.find(({ key }) => key === factName({ kind: "node", key: owner }))?.value;
  return value !== undefined && readField(readField(parseValue(value), "body"), "isRollingBack") === true;
}
