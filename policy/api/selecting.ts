import type { ApiState } from "../../agent/http/state.ts";
import type { Workload } from "../../inventory/workload.ts";
import { DIRECTIONS, type Direction, type PolicyMode } from "../model.ts";
import { RANK, rankSelector } from "../selector.ts";
import { findSubjects } from "../subjects.ts";
import { POLICY_STATE } from "./policies.ts";

export interface SelectingPolicy {
  readonly name: string;
  readonly mode: PolicyMode;
  /** The directions that the policy restricts. */
  readonly directions: readonly Direction[];
  /** Set if the policy's rules yield to the policies that select the workload by its own names and labels. */
  readonly isFallback?: true;
}

/** Lists the policies that select a workload on any of its networks, sorted by name. None selects a host-mode task. */
export function listSelectingPolicies(state: ApiState, workload: Workload): SelectingPolicy[] {
  const subjects = findSubjects(state.facts().inventory, workload);
  return (POLICY_STATE.read(state)?.policies() ?? []).flatMap((policy) => {
    const ranks = subjects.flatMap((subject) => rankSelector(policy.tasks, subject) ?? []);
    if (ranks.length === 0) return [];
    return {
      name: policy.name,
      mode: policy.mode,
      directions: DIRECTIONS.filter((direction) => policy[direction] !== undefined),
      ...(!ranks.includes(RANK.firm) && { isFallback: true as const }),
    };
  });
}
