import type { ApiState } from "../../../agent/http/state.ts";
import { FEATURES } from "../../../cli/features.ts";
import { collectDiagnosisRules, observe } from "../../../diagnosis/agent/observe.ts";

export const METRICS = FEATURES.flatMap(({ metrics = [] }) => metrics);
export const RULES = collectDiagnosisRules(FEATURES);

/** Returns the agent's observations of a state, on a host with a default route and no port conflicts. */
export function observeState(state: ApiState) {
  return observe(FEATURES, state, { hasDefaultRoute: true, portHolder: () => undefined }, undefined);
}
