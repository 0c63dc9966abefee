import type { ApiState, MemberState } from "../../api/state.ts";
import type { ClusterSeen, Observations, OverlaySeen, ToldSeen } from "../../diagnosis/observations.ts";
import type { Row } from "../../diagnosis/row.ts";
import { CORE_ROWS } from "../../diagnosis/table.ts";
import type { Snapshot } from "../../facts/view.ts";
import { memoLast } from "../../lib/memo.ts";
import type { Feature, HostObservations } from "../feature.ts";

/** The agent's state, excluding diagnosis results. */
export type Observed = Omit<ApiState, "findings" | "paths">;

/** Time window in which repeated repairs are counted. */
const REPAIRS_MS = 120_000;

/** Returns the core diagnosis rules, followed by the rules of each feature. */
export function diagnosisRows(features: readonly Feature[]): Row<object>[] {
  return [...CORE_ROWS, ...features.flatMap(({ findings }) => findings?.rows ?? [])];
}

/** Collects the input of the diagnosis rules from memory. `problem` is the cluster source's current problem. */
export function observe(
  features: readonly Feature[],
  state: ApiState,
  host: HostObservations,
  problem: string | undefined,
): Observations {
  return Object.assign(observeCore(state, problem), ...features.map(({ findings }) => findings?.observe(state, host)));
}

function observeCore(state: Observed, problem: string | undefined): Observations {
  const told = troublesOfOthers(state.facts().nodes, state.self.id);
  return {
    overlay: overlaySeen(state),
    cluster: clusterSeen(state, problem),
    unfinished: state.unfinished(),
    sources: [...state.sources()].map(({ name, problem: said }) => ({
      name,
      ...(said !== undefined && { problem: said }),
    })),
    ...(told.length > 0 && { told }),
  };
}

function overlaySeen({ overlay, facts, self, now }: Observed): OverlaySeen {
  const { loop, failure, warnings, repaired, repairedSysctls } = overlay();
  const { refusal, overlays = [] } = facts().assignments.get(self.id)?.body ?? {};
  const times = new Map<string, number>();
  for (const { at, objects } of repaired) {
    if (now() - Date.parse(at) > REPAIRS_MS) continue;
    for (const object of objects) times.set(object, (times.get(object) ?? 0) + 1);
  }
  return {
    failuresInARow: loop.failuresInARow,
    ...(failure && { failure }),
    hasSucceeded: loop.lastSuccess !== undefined,
    warnings,
    refusals: [
      ...(refusal === undefined ? [] : [{ said: refusal }]),
      ...overlays.flatMap(({ name, refusal: said }) => (said === undefined ? [] : { overlay: name, said })),
    ],
    repairs: Array.from(times, ([object, count]) => ({ object, times: count, sysctl: repairedSysctls?.get(object) })),
  };
}

function clusterSeen(
  { isSettled, facts, self, master, gossip, members }: Observed,
  problem: string | undefined,
): ClusterSeen {
  const leadership = master()?.problem;
  return {
    isSettled: isSettled(),
    ...(gossip() === undefined && { isStatic: true }),
    // A static cluster has no leader and needs no assignment.
    hasAssignment: gossip() === undefined || facts().assignments.has(self.id),
    ...(problem !== undefined && problem !== leadership && { problem }),
    ...(leadership !== undefined && { leadership }),
    hasDouble: (gossip()?.nameConflicts ?? 0) > 0,
    others: [...members()].filter(({ id, status }) => id !== self.id && isThere(status)).length,
  };
}

/** Returns true unless the member has left or was forgotten. */
export function isThere(status: MemberState["status"]): boolean {
  return status !== "left" && status !== "forgotten";
}

const troublesOfOthers = memoLast((nodes: Snapshot["nodes"], self: string): readonly ToldSeen[] =>
  [...nodes].flatMap(([node, { fact }]) => {
    const { name, troubles = [] } = fact.body;
    return node === self ? [] : troubles.map((trouble) => ({ node, name, ...trouble }));
  }),
);
