import { rawConfigurationError } from "../../agent/http/access.ts";
import type { Caller } from "../../agent/http/route.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { L7_STATE } from "../agent/state.ts";
import { formatRemark } from "../edge-lb/remark.ts";
import { type DefinitionResult, findDocumentReport } from "../edge-lb/report.ts";
import { reviewDefinition } from "../edge-lb/review.ts";
import { listListeners as listPoolListeners } from "../listeners.ts";
import { explainOutage, type L7State, listBackendEntries } from "../report.ts";
import {
  countReachable,
  findPlacementProblem,
  isAssigned,
  listPoolNodes,
  type PlacementProblem,
  type PoolNodeEntry,
  type StoredDefinition,
  toPoolNode,
} from "./pool-nodes.ts";
import { explainReservedName, listListeners, type PlanState } from "./pool-plan.ts";
import { APPLY_TIMEOUT_MS, queryPool } from "./pool-query.ts";
import { poolNotFoundError } from "./pools.ts";

/** Time that a write waits for a closed port, which the label pool or a deleted pool may be about to release. */
const HANDOVER_MS = 2500;
const POLL_INTERVAL_MS = 25;
const MAX_QUERIED_NODES = 32;

/** The response of `GET /v1/pools/{name}`. */
export interface PoolStatus {
  readonly name: string;
  /** Time of the last write (RFC 3339, UTC). */
  readonly written: string;
  readonly nodes: readonly PoolNodeEntry[];
  /** Set if the pool has too few nodes. */
  readonly placement?: PlacementProblem;
  /** The parts of the definition that do not take effect as written. */
  readonly warnings: readonly string[];
  readonly results: readonly NodeResult[];
}

/** The result of a pool's latest definition on one node. */
export interface NodeResult extends Omit<DefinitionResult, "state"> {
  /** The node name. */
  readonly node: string;
  /** `unknown` means that the node was not queried or did not respond. */
  readonly state: DefinitionResult["state"] | "unknown";
}

type StatusState = PlanState & Pick<ApiState, "rpc">;
type LocalState = Omit<PlanState, "self"> & { readonly self: { readonly id: string } };

/** Throws a NetError `not-found` for an unknown pool. */
export function getDefinition(
  { pools }: Pick<PlanState, "pools">,
  name: string,
  action: "show" | "update" | "delete" = "show",
): StoredDefinition & { document: string } {
  const stored = pools().get(name);
  if (stored?.document === undefined) throw poolNotFoundError(`${action} pool ${name.slice(0, 100)}`);
  return { ...stored, document: stored.document };
}

export async function buildPoolStatus(state: StatusState, name: string): Promise<PoolStatus> {
  const stored = getDefinition(state, name);
  const ports = listListeners(stored.document).map(({ port }) => port);
  const nodes = listPoolNodes(state.facts(), name, stored, ports);
  const reserved = explainReservedName(state, name);
  const placement = findPlacementProblem(stored, countReachable(nodes));
  const { errors, warnings } = reviewDefinition(JSON.parse(stored.document), { templates: true });
  return {
    name,
    written: new Date(stored.at).toISOString(),
    nodes,
    ...(placement && { placement }),
    warnings: [
      ...(reserved ? [`${reserved}; delete this definition`] : []),
      ...[...errors, ...warnings].map(formatRemark),
    ],
    results: await collectResults(state, name),
  };
}

/** Returns the pool's HAProxy configuration on this node, without secrets. Throws a NetError if there is none. */
export function readPoolConfig(state: PlanState, name: string, caller: Caller): string {
  const stored = getDefinition(state, name);
  const tried = `show the HAProxy configuration of pool ${name}`;
  const report = findDocumentReport(L7_STATE.read(state), name);
  if (report?.hasRawText() && !caller.hasWriteAccess()) throw rawConfigurationError(tried, name);
  const config = report?.readConfig();
  if (config !== undefined) return config;
  const serving = listPoolNodes(state.facts(), name, stored).find((node) => node.state === "serving");
  throw new NetError("unavailable", {
    tried,
    reason: "this node does not serve the pool",
    remedy: serving ? `repeat the request on node ${serving.name}` : `run \`dcos-net pool status ${name}\``,
  });
}

/**
 * Returns the results of this node and of the pool's other nodes. With a clock, waits a bounded time until each node
 * has applied or rejected the latest change.
 */
export async function collectResults(state: StatusState, name: string, clock?: Clock): Promise<NodeResult[]> {
  const { self, facts, pools } = state;
  const stored = pools().get(name) ?? { at: 0 };
  const { at } = stored;
  const assigned = stored.document === undefined ? [] : listPoolNodes(facts(), name, stored);
  const others = assigned.filter(({ id }) => id !== self.id);
  const queryOther = async ({ id, name: node, state: reach }: PoolNodeEntry, index: number): Promise<NodeResult[]> => {
    const unknown: NodeResult[] = [{ node, state: "unknown", problems: [] }];
    if (reach === "unreachable" || index >= MAX_QUERIED_NODES) return unknown;
    const query = queryPool(state, id, { name, at }, clock !== undefined);
    return query.then(
      (result) => (result === undefined ? [] : [{ node, ...result }]),
      () => unknown,
    );
  };
  const [local, ...remote] = await Promise.all([
    clock === undefined ? inspectLocalResult(state, name, at) : awaitLocalResult(state, name, at, clock),
    ...others.map(queryOther),
  ]);
  return [...(local === undefined ? [] : [{ node: self.name, ...local }]), ...remote.flat()];
}

/** Waits until this node has applied or rejected the change with the timestamp `at`, or until the time limit. */
export async function awaitLocalResult(
  state: LocalState,
  name: string,
  at: number,
  clock: Clock,
): Promise<DefinitionResult | undefined> {
  const deadline = clock.monotonic() + APPLY_TIMEOUT_MS;
  let closedSince: number | undefined;
  for (;;) {
    const result = getLocalResult(state, name, at);
    const now = clock.monotonic();
    if (result === undefined || result.state === "rejected" || now >= deadline) return result;
    if (result.state === "applied") {
      const closed = listClosedPorts(L7_STATE.read(state), name);
      if (closedSince === undefined || isBeingReleased(L7_STATE.read(state), closed)) closedSince = now;
      if (closed.length === 0 || now - closedSince >= HANDOVER_MS) return result;
    }
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

/** Lists the required ports that the pool's HAProxy could not open. */
function listClosedPorts(l7: L7State | undefined, name: string): number[] {
  const report = findDocumentReport(l7, name);
  if (report === undefined) return [];
  const { frontends, management = [] } = report.pool();
  const open = new Set(report.balancer()?.listeners?.map(({ port }) => port));
  const required = [...frontends, ...management.filter(({ isOptional }) => isOptional !== true)];
  return required.map(({ port }) => port).filter((port) => !open.has(port));
}

/** Returns true if a pool on this node still holds one of the ports, but no longer needs it. */
function isBeingReleased(l7: L7State | undefined, ports: readonly number[]): boolean {
  return [...(l7?.pools() ?? [])].some(({ pool, balancer }) => {
    const held = balancer()?.listeners?.filter(({ port }) => ports.includes(port)) ?? [];
    return held.some(({ port }) => !listPoolListeners(pool()).some((needed) => needed.port === port));
  });
}

/** Reads HAProxy's state, which takes at most one second, and returns this node's result with its outages. */
export async function inspectLocalResult(
  state: LocalState,
  name: string,
  at: number,
): Promise<DefinitionResult | undefined> {
  const report = findDocumentReport(L7_STATE.read(state), name);
  await report?.balancer()?.refresh();
  const result = getLocalResult(state, name, at);
  if (result === undefined || report === undefined) return result;
  const outages = listBackendEntries(report).flatMap((backend) => {
    const cause = explainOutage(backend);
    return cause === undefined ? [] : [{ backend: backend.name, cause }];
  });
  return { ...result, outages };
}

/** Returns undefined if this node has the change with the timestamp `at` and does not serve the pool. */
function getLocalResult(state: LocalState, name: string, at: number): DefinitionResult | undefined {
  const { pools, facts, self } = state;
  const stored = pools().get(name);
  const pending = { state: "pending", problems: [] } as const;
  if (stored === undefined || stored.at < at) return pending;
  const report = findDocumentReport(L7_STATE.read(state), name);
  if (report === undefined) {
    const node = facts().nodes.get(self.id);
    return node !== undefined && isAssigned(stored, toPoolNode(node)) ? pending : undefined;
  }
  const failure = report.balancer()?.failure;
  return { state: report.state(), ...(failure !== undefined && { failure }), problems: [...report.problems()] };
}
