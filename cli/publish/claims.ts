import { queryAgent } from "../../agent/cli/api-option.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { parseGroups } from "../../l7lb/marathon-lb/port.ts";
import type { PoolProblem } from "../../l7lb/report.ts";
import type { RefusedClaim } from "../../services/claims/api/claims.ts";
import type { Outcome } from "./wait.ts";

/** Lists the refused claims that the outcome does not show yet, except those for other load balancers. */
export async function listClaimProblems(app: App, config: Config, outcome: Outcome): Promise<PoolProblem[]> {
  const groups = parseGroups(config.l7_groups);
  const shown = [...outcome.problems, ...outcome.hostnames].flatMap(({ problem }) => problem ?? []);
  const claims = (await queryAgent(app, {}, "/v1/claims/refused")) as readonly RefusedClaim[];
  return claims
    .filter(({ scope }) => scope === undefined || groups.includes("*") || groups.includes(scope))
    .filter(({ cause, isImplicit }) => !isImplicit && !shown.some((problem) => problem.includes(cause)))
    .map(({ service, cause, detail, remedy }) => ({ object: service, problem: cause + detail, remedy }));
}
