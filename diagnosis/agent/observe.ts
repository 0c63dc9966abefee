import type { Feature, HostObservations } from "../../agent/feature.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { explainAssignment } from "../../cluster/allocation/assignment-problem.ts";
import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { KnownMember } from "../../cluster/membership/member.ts";
import { listTroubledNodes } from "../../facts/node-queries.ts";
import type { Snapshot } from "../../facts/view.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { OVERLAY_STATE } from "../../overlay/agent/state.ts";
import type { ClusterObservation, Observations, OverlayObservation, RemoteFinding } from "../observations.ts";
import { CORE_RULES } from "../table.ts";

/** Time window in which repeated repairs are counted. */
const REPAIR_WINDOW_MS = 120_000;

/** Returns the core diagnosis rules, followed by the rules of each feature. */
export function collectDiagnosisRules(features: readonly Feature[]): DiagnosisRule<object>[] {
  return [...CORE_RULES, ...features.flatMap(({ findings }) => findings?.rules ?? [])];
}

/** Collects the input of the diagnosis rules from memory. `problem` is the cluster source's current problem. */
export function observe(
  features: readonly Feature[],
  state: ApiState,
  host: HostObservations,
  problem: string | undefined,
  addressProblem?: string,
): Observations {
  return Object.assign(
    observeCore(state, problem, addressProblem),
    ...features.map(({ findings }) => findings?.observe(state, host)),
  );
}

function observeCore(state: ApiState, problem: string | undefined, addressProblem: string | undefined): Observations {
  const reported = listPeerProblems(state.facts().nodes, state.self.id);
  return {
    self: state.self.id,
    overlay: observeOverlay(state),
    cluster: {
      ...observeCluster(state, problem),
      isAddressProblem: problem !== undefined && problem === addressProblem,
    },
    unfinished: state.unfinished(),
    sources: [...state.sources()],
    ...(reported.length > 0 && { remoteFindings: reported }),
  };
}

function observeOverlay(state: ApiState): OverlayObservation {
  const { facts, self, now } = state;
  const { loop, failure, warnings, repaired, repairedSysctls } = OVERLAY_STATE.get(state);
  const body = facts().assignments.get(self.id)?.body;
  const refusal = body?.refusal;
  const overlays = listOverlayAssignments(body);
  const repairCounts = new Map<string, number>();
  for (const { at, objects } of repaired) {
    if (now() - Date.parse(at) > REPAIR_WINDOW_MS) continue;
    for (const object of objects) repairCounts.set(object, (repairCounts.get(object) ?? 0) + 1);
  }
  return {
    failuresInARow: loop.failuresInARow,
    ...(failure && { failure }),
    hasSucceeded: loop.lastSuccess !== undefined,
    warnings,
    refusals: [
      ...(refusal === undefined ? [] : [{ reason: refusal }]),
      ...overlays.flatMap(({ name, refusal: reason }) => (reason === undefined ? [] : { overlay: name, reason })),
    ],
    repairs: Array.from(repairCounts, ([object, count]) => ({
      object,
      times: count,
      sysctl: repairedSysctls?.get(object),
    })),
  };
}

function observeCluster(
  { isSettled, facts, self, master, masters, gossip, members, trust }: ApiState,
  problem: string | undefined,
): ClusterObservation {
  const rejection = trust?.rejection();
  const leadership = master()?.problem;
  const report = masters?.()?.report();
  return {
    isSettled: isSettled(),
    ...(gossip() === undefined && { isStatic: true }),
    // A static cluster has no leader and needs no assignment.
    hasAssignment: gossip() === undefined || facts().assignments.has(self.id),
    ...(problem !== undefined && problem !== leadership && { problem }),
    ...(problem === explainAssignment(undefined, isSettled()) && { awaitsAssignment: true }),
    ...(leadership !== undefined && { leadership }),
    ...(report !== undefined && { masters: report }),
    ...(rejection !== undefined && { rejection }),
    hasDuplicateNodeId: gossip()?.hasNameConflict === true,
    others: countOthers(members(), self.id),
  };
}

const countOthers = memoLast(
  (members: Iterable<KnownMember>, self: string) =>
    [...members].filter(({ id, status }) => id !== self && isCurrentMember(status)).length,
);

/** Returns true unless the member has left or was forgotten. */
export function isCurrentMember(status: KnownMember["status"]): boolean {
  return status !== "left" && status !== "forgotten";
}

const listPeerProblems = memoLast((nodes: Snapshot["nodes"], self: string): readonly RemoteFinding[] =>
  listTroubledNodes(nodes).flatMap(({ fact: { owner: node, body } }) => {
    const { name, troubles: problems = [] } = body;
    return node === self ? [] : problems.map((reported) => ({ node, name, ...reported }));
  }),
);
