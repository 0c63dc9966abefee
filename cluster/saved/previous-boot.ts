import { CONTAINER_KINDS, type Fact, factName } from "../../facts/fact.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import type { NodeState, SavedLog } from "../../gossip/state.ts";
import type { PreviousReports } from "../../inventory/adapters/docker/labels.ts";
import type { TaskEnd } from "../../inventory/adapters/source.ts";
import { taskRef } from "../../inventory/task.ts";
import type { Log } from "../../lib/log.ts";

/** The tasks that a reboot ended. A Mesos master reports them as running until the Mesos agent registers again. */
export interface PreviousBoot {
  /** The last time at which the previous boot is known to have run, in the same unit as `Task.at`. */
  readonly lastSeenAt: number;
  /** The host's addresses during the previous boot. */
  readonly addresses: readonly string[];
  readonly mesosTasks: readonly TaskEnd[];
  /** The discarded reports. A container that starts again has the same labels, but its image may be gone. */
  readonly reports: PreviousReports;
}

export interface RestoredState {
  readonly state: NodeState | undefined;
  /** Set if the host has rebooted since the state was saved. */
  readonly previousBoot?: PreviousBoot;
}

/**
 * Removes this host's tasks and endpoints from the saved state if the host has rebooted, before any of them is served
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
  const node = decodeFacts(ownLog, "node").find((fact) => fact.kind === "node")?.body;
  if (node?.bootId === undefined || node.bootId === self.bootId) return { state };

  const { addresses } = node;
  const ended = decodeFacts(ownLog, "task")
    .filter((fact) => fact.kind === "task")
    .filter(({ body }) => body.observer === "node" || body.agent.addresses.some((each) => addresses.includes(each)));
  const containers = CONTAINER_KINDS.flatMap((kind) => decodeFacts(ownLog, kind)).filter(
    (fact) => fact.kind === "endpoint" || fact.kind === "local-endpoint",
  );
  const reports = { tasks: ended.map(({ body }) => body), containers: containers.map(({ body }) => body) };
  const names = new Set(
    [...ended, ...containers, ...decodeFacts(ownLog, "attachment"), ...decodeFacts(ownLog, "host-ports")].map(factName),
  );
  const entries = ownLog.entries.filter(({ key }) => !names.has(key));
  const lastSeenAt = state.savedAt * 1000;
  const mesosTasks = ended.flatMap(({ body }) =>
    body.at === undefined ? [] : { ...taskRef(body), at: Math.max(body.at, lastSeenAt) },
  );
  if (ended.length > 0) log.info("tasks of the previous boot discarded", { tasks: ended.length });
  return {
    state: { ...state, logs: state.logs.map((each) => (each === ownLog ? { ...ownLog, entries } : each)) },
    previousBoot: { lastSeenAt, addresses, mesosTasks, reports },
  };
}

/** Skips invalid facts, which are logged when the state is restored. */
function decodeFacts({ owner, entries }: SavedLog, kind: Fact["kind"]): Fact[] {
  const prefix = factName({ kind, key: "" });
  const ofKind = entries.filter(({ key }) => key.startsWith(prefix));
  return changesFromGossip(owner, ofKind, () => {}).flatMap((change) => (change.type === "put" ? change.fact : []));
}
