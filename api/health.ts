import { formatFinding } from "../diagnosis/finding.ts";
import type { ApiState } from "./state.ts";

/** The response of `GET /health`. The status is 200 if `healthy` is true, otherwise 503. */
export interface HealthBody {
  readonly healthy: boolean;
  /** Findings with severity `failing`. */
  readonly problems: readonly string[];
  /** All other findings. */
  readonly warnings: readonly string[];
}

export function buildHealthBody({ findings }: Pick<ApiState, "findings">): HealthBody {
  const all = findings();
  const problems = all.filter(({ severity }) => severity === "failing").map(formatFinding);
  const warnings = all.filter(({ severity }) => severity !== "failing").map(formatFinding);
  return { healthy: problems.length === 0, problems, warnings };
}
