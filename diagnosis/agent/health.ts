import { type Finding, formatFinding, isApplicationFailure } from "../../agent/health/finding.ts";
import type { ApiState } from "../../agent/http/state.ts";

/** The response of `GET /health`. The status is 200 if `healthy` is true, otherwise 503. */
export interface HealthBody {
  readonly healthy: boolean;
  /** Network findings with severity `failing`. */
  readonly problems: readonly string[];
  /** Application findings with severity `failing`. */
  readonly applicationProblems: readonly string[];
  /** All other findings. */
  readonly warnings: readonly string[];
}

/** A failing application does not make its node unhealthy. */
export function isNetworkFinding({ area }: Finding): boolean {
  return area !== "application";
}

export function buildHealthBody(state: Pick<ApiState, "findings">): HealthBody {
  const all = state.findings();
  const problems = all.filter((each) => each.severity === "failing" && isNetworkFinding(each)).map(formatFinding);
  const applicationProblems = all.filter(isApplicationFailure).map(formatFinding);
  const warnings = all.filter(({ severity }) => severity !== "failing").map(formatFinding);
  return { healthy: problems.length === 0, problems, applicationProblems, warnings };
}
