import { type FactKind, type FactOf, factName } from "../../facts/fact.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import type { NodeState, SavedLog } from "../../gossip/state.ts";
import type { PreviousBoot } from "../../inventory/local/sources.ts";
import { type Task, taskRef } from "../../inventory/task.ts";
import type { Log } from "../../lib/log.ts";

export interface RestoredState {
  readonly state: NodeState | undefined;
  /** Set if the host has rebooted since the state was saved. */
  readonly previousBoot?: PreviousBoot;
}

/**
 * Removes this host's workloads from the saved state if the host has rebooted, before any of them is served
 * or gossiped. After an agent restart, they stay until their sources respond. They also stay if the saved node fact has
 * no boot ID. A Mesos master's reports of tasks on other hosts outlive the reboot.
 */
export function discardPreviousBootTasks(
  state: NodeState | undefined,
  self: { readonly id: string; readonly bootId: string },
  log: Log,
): RestoredState {
  const ownLog = state?.logs.find(({ owner }) => owner === self.id);
  if (state === undefined || ownLog === undefined) return { state };
  const node = decodeFacts(ownLog, "node")[0]?.body;
  if (node?.bootId === undefined || node.bootId === self.bootId) return { state };

  const { addresses } = node;
  const ranHere = ({ observer, agent }: Task): boolean =>
    observer === "node" || agent.addresses.some((each) => addresses.includes(each));
  const ended = decodeFacts(ownLog, "workload").filter(({ body }) => body.tasks.every(ranHere));
  const tasks = ended.flatMap(({ body }) => body.tasks);
  const reports = { tasks, containers: ended.flatMap(({ body }) => body.container ?? []) };
  const names = new Set(ended.map(factName));
  const entries = ownLog.entries.filter(({ key }) => !names.has(key));
  const lastSeenAt = state.savedAt * 1000;
  const mesosTasks = tasks.flatMap((task) =>
    task.at === undefined ? [] : { ...taskRef(task), at: Math.max(task.at, lastSeenAt) },
  );
  if (tasks.length > 0) log.info("tasks of the previous boot discarded", { tasks: tasks.length });
  return {
    state: { ...state, logs: state.logs.map((each) => (each === ownLog ? { ...ownLog, entries } : each)) },
    previousBoot: { lastSeenAt, addresses, mesosTasks, reports },
  };
}

/** Skips invalid facts, which are logged when the state is restored. */
function decodeFacts<K extends FactKind>({ owner, entries }: SavedLog, kind: K): FactOf<K>[] {
  const prefix = factName({ kind, key: "" });
  const ofKind = entries.filter(({ key }) => key.startsWith(prefix));
  return changesFromGossip(owner, ofKind, () => {}).flatMap((change) =>
    change.type === "put" ? (change.fact as FactOf<K>) : [],
  );
}
