import { type Finding, formatFinding, isApplicationFailure } from "../../agent/health/finding.ts";
import type { ApiState } from "../../agent/http/state.ts";

/** The response of `GET /health`. The status is 200 if `healthy` is true, otherwise 503. */
export interface HealthBody {
  readonly healthy: boolean;
  /** Findings in the health scope with severity `failing`. */
  readonly problems: readonly string[];
  /** Application findings with severity `failing`. By default, they do not make the node unhealthy. */
  readonly applicationProblems: readonly string[];
  /** All other findings. */
  readonly warnings: readonly string[];
}

type HealthState = Pick<ApiState, "findings" | "config">;

/** Returns true if the finding counts toward the node's health, according to the setting `health_scope`. */
export function isInHealthScope({ area }: Finding, state: HealthState): boolean {
  return area !== "application" || state.config.health_scope === "all";
}

export function buildHealthBody(state: HealthState): HealthBody {
  const all = state.findings();
  const problems = all.filter((each) => each.severity === "failing" && isInHealthScope(each, state)).map(formatFinding);
  const applicationProblems = all.filter(isApplicationFailure).map(formatFinding);
  const warnings = all.filter(({ severity }) => severity !== "failing").map(formatFinding);
  return { healthy: problems.length === 0, problems, applicationProblems, warnings };
}
