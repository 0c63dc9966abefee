import type { ApiState } from "../../agent/http/state.ts";
import type { Workload } from "../../inventory/workload.ts";
import { DIRECTIONS, type Direction, type PolicyMode } from "../model.ts";
import { selects } from "../selector.ts";
import { findSubjects } from "../subjects.ts";
import { POLICY_STATE } from "./policies.ts";

export interface SelectingPolicy {
  readonly name: string;
  readonly mode: PolicyMode;
  /** The directions that the policy restricts. */
  readonly directions: readonly Direction[];
}

/** Lists the policies that select a workload on any of its networks, sorted by name. None selects a host-mode task. */
export function listSelectingPolicies(state: ApiState, workload: Workload): SelectingPolicy[] {
  const subjects = findSubjects(state.facts().inventory, workload);
  return (POLICY_STATE.read(state)?.policies() ?? [])
    .filter(({ tasks }) => subjects.some((subject) => selects(tasks, subject)))
    .map((policy) => ({
      name: policy.name,
      mode: policy.mode,
      directions: DIRECTIONS.filter((direction) => policy[direction] !== undefined),
    }));
}
