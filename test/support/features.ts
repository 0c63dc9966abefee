import { collectDiagnosisRules, observe } from "../../agent/diagnosis/observe.ts";
import { FEATURES } from "../../agent/features.ts";
import type { ApiState } from "../../api/state.ts";

export const METRICS = FEATURES.flatMap(({ metrics = [] }) => metrics);
export const RULES = collectDiagnosisRules(FEATURES);

/** Returns the agent's observations of a state, on a host with a default route and no port conflicts. */
export function observeState(state: ApiState) {
  return observe(FEATURES, state, { hasDefaultRoute: true, portHolder: () => undefined }, undefined);
}
