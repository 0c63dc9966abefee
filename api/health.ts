import { formatFinding, isApplicationFailure, isNetworkFailure } from "../diagnosis/finding.ts";
import type { ApiState } from "./state.ts";

/** The response of `GET /health`. The status is 200 if `healthy` is true, otherwise 503. */
export interface HealthBody {
  readonly healthy: boolean;
  /** Network findings with severity `failing`. */
  readonly problems: readonly string[];
  /** Application findings with severity `failing`. They do not make the node unhealthy. */
  readonly applicationProblems: readonly string[];
  /** All other findings. */
  readonly warnings: readonly string[];
}

export function buildHealthBody({ findings }: Pick<ApiState, "findings">): HealthBody {
  const all = findings();
  const problems = all.filter(isNetworkFailure).map(formatFinding);
  const applicationProblems = all.filter(isApplicationFailure).map(formatFinding);
  const warnings = all.filter(({ severity }) => severity !== "failing").map(formatFinding);
  return { healthy: problems.length === 0, problems, applicationProblems, warnings };
}
