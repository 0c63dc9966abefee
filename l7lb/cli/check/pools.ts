import { asNetError } from "../../../lib/error.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import { ShapeError } from "../../../lib/formats/shape.ts";
import { formatList } from "../../../lib/log.ts";
import { ADMIN_ROUTER } from "../../admin-router.ts";
import { buildCompileOptions } from "../../agent/document-pool.ts";
import { labelPoolName, listManagementListeners } from "../../agent/settings.ts";
import { listListeners, listUsedFrontends, restrictsNodes } from "../../api/pool-plan.ts";
import { serializePool } from "../../api/pools.ts";
import type { FoundDefinition } from "../../check/definitions.ts";
import { type CheckConflict, type CheckResult, type Finding, judge } from "../../check/report.ts";
import { DEFAULT_ROLE, type Placement, readPlacement } from "../../edge-lb/placement.ts";
import { reviewDefinition } from "../../edge-lb/review.ts";
import { DocumentTable } from "../../edge-lb/table.ts";
import { PortClaims } from "../../listeners.ts";
import type { Pool } from "../../pool.ts";
import { type Target, validateWithHaproxy } from "./target.ts";

/** Reviews a pool definition as `pool create` does, and validates its configuration. */
export async function checkPool(definition: FoundDefinition, target: Target): Promise<CheckResult> {
  const { config, certificateStore, standalone } = target;
  if (standalone !== undefined) {
    const remedy = "use the agent, and check the pool without --standalone";
    return judge(definition, false, [{ problem: "standalone mode serves no pools", remedy }]);
  }
  const options = buildCompileOptions(config, certificateStore);
  const { document, errors, warnings, notes } = reviewDefinition(definition.value, options);
  const placement = checkPlacement(definition, target);
  const findings = [
    ...errors,
    ...excuseSecrets(warnings, definition),
    ...placement.findings,
    ...notes.map((note) => ({ ...note, isNote: true })),
  ];
  if (document === undefined || !placement.isValid) return judge(definition, false, findings);
  const obstacle = findObstacle(definition, target);
  if (obstacle !== undefined) return judge(definition, false, [obstacle, ...findings]);
  const table = new DocumentTable(document, { addresses: [], compile: () => options });
  table.refresh();
  const { pool, refusals } = await validateWithHaproxy(target, document.name, table.pool());
  const rejected = refusals.map(({ backend, ...refusal }) => ({ at: backend, ...refusal }));
  const isServed = pool.frontends.length > 0 || document.haproxy.frontends.length === 0;
  return judge(definition, isServed, [...rejected, ...findings]);
}

/** Secrets and variables that hold files make no difference, because a missing file has its own warning. */
function excuseSecrets(warnings: readonly Finding[], { value }: FoundDefinition): Finding[] {
  const text = JSON.stringify(value["haproxy"] ?? {});
  const holdsFiles = Object.keys(asRecord(value["environmentVariables"])).every((name) =>
    text.includes(`"$ENVFILE/${name}"`),
  );
  const isHarmless = ({ at }: Finding): boolean => at === "secrets" || (at === "environmentVariables" && holdsFiles);
  return warnings.map((warning) => (isHarmless(warning) ? { ...warning, isNote: true } : warning));
}

/** Returns the reason why a valid definition cannot be stored or served, if any. */
function findObstacle({ id, value }: FoundDefinition, { config }: Target): Finding | undefined {
  if ([labelPoolName(config), ADMIN_ROUTER].includes(id)) {
    return { at: "name", problem: "is the name of a built-in load balancer", remedy: "rename the pool" };
  }
  try {
    serializePool(value);
    return undefined;
  } catch (error) {
    const { reason, message, remedy } = asNetError(error);
    return { problem: reason ?? message, remedy };
  }
}

function checkPlacement(
  { value }: FoundDefinition,
  { config }: Target,
): { readonly isValid: boolean; readonly findings: readonly Finding[] } {
  const placement = tryReadPlacement(value);
  if (!(placement instanceof ShapeError)) return { isValid: true, findings: [] };
  return { isValid: config.l7_pool_roles === "", findings: [{ at: placement.at, problem: placement.problem }] };
}

/** Reports once that the pools' placement has no effect, because the cause is a setting. */
export function findIgnoredPlacement(pools: readonly FoundDefinition[], { config }: Target): Finding[] {
  const placed = pools.flatMap(({ id, value }) => {
    const placement = tryReadPlacement(value);
    return placement instanceof ShapeError || !restrictsNodes(placement) ? [] : { id, role: placement.role };
  });
  if (config.l7_pool_roles !== "" || placed.length === 0) return [];
  const names = formatList(placed.map(({ id }) => id));
  const roles = [...new Set(placed.map(({ role }) => role))].join(",");
  const problem = `the setting is empty, so every load balancer node serves these pools despite their role, count or constraints: ${names}`;
  return [{ at: "l7_pool_roles", problem, remedy: `set it on each load balancer node, for example to ${roles}` }];
}

function tryReadPlacement(value: unknown): Placement | ShapeError {
  try {
    return readPlacement(value);
  } catch (error) {
    if (error instanceof ShapeError) return error;
    throw error;
  }
}

/** Finds the ports that several pools, or a pool and task labels or settings, need on the same nodes. */
export function findPoolConflicts(pools: readonly FoundDefinition[], labelPool: Pool, target: Target): CheckConflict[] {
  const appliesPlacement = target.config.l7_pool_roles !== "";
  // An optional listener gives its port to a pool.
  const settings = listManagementListeners(target.config).filter(({ isOptional }) => isOptional !== true);
  const createNode = (): PortClaims => {
    const claims = new PortClaims();
    claims.set("task labels", [...settings, ...listUsedFrontends(labelPool)]);
    return claims;
  };
  const nodesByRole = new Map<string, PortClaims>();
  const shares = pools.flatMap(({ id, value }) => {
    const [name, listeners] = [`pool ${id}`, listListeners(JSON.stringify(value))];
    const role = appliesPlacement ? findUnrestrictedRole(value) : DEFAULT_ROLE;
    // A pool whose nodes depend on the cluster can have a node to itself.
    const claims = role === undefined ? createNode() : nodesByRole.getOrInsertComputed(role, createNode);
    claims.set(name, listeners);
    return listeners.flatMap((listener) => {
      const holder = claims.findHolder(name, listener);
      if (holder === undefined) return [];
      const { setting } = holder.claim;
      return { port: listener.port, names: [setting === undefined ? holder.pool : `the setting ${setting}`, name] };
    });
  });
  return [...Map.groupBy(shares, ({ port }) => port)].map(([port, all]) => ({
    between: [...new Set(all.flatMap(({ names }) => names))],
    problem: `only one load balancer on a node can listen on port ${port}`,
    remedy: settings.some((listener) => listener.port === port)
      ? "change bindPort or the setting"
      : "change bindPort, or place the pools on different nodes with l7_pool_roles and role, count or constraints",
  }));
}

function findUnrestrictedRole(value: unknown): string | undefined {
  const placement = tryReadPlacement(value);
  return placement instanceof ShapeError || restrictsNodes({ ...placement, role: DEFAULT_ROLE })
    ? undefined
    : placement.role;
}
