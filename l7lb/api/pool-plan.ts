import type { ApiState } from "../../agent/http/state.ts";
import { tryOr } from "../../lib/error.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import { formatList } from "../../lib/log.ts";
import { ADMIN_ROUTER } from "../admin-router.ts";
import { L7_STATE } from "../agent/state.ts";
import { type CompiledPool, compile, NODE_INDEPENDENT_OPTIONS } from "../edge-lb/compile.ts";
import { readDocument } from "../edge-lb/document.ts";
import {
  DEFAULT_ROLE,
  isEligible,
  needsSelection,
  type Placement,
  type PoolNode,
  readPlacement,
  selectNodes,
} from "../edge-lb/placement.ts";
import { isDocumentReport } from "../edge-lb/report.ts";
import { overlaps } from "../listeners.ts";
import type { Listener, Pool } from "../pool.ts";
import { findPlacementProblem, isAssigned, toPoolNode } from "./pool-nodes.ts";

export type PlanState = Pick<ApiState, "pools" | "facts" | "self">;

/** The effect that a definition would have on the cluster. */
export interface PoolPlan {
  /** The IDs of the selected nodes, which are stored with the definition. Absent if all eligible nodes are used. */
  readonly selected?: readonly string[];
  /** The names of the nodes that will serve the pool. */
  readonly nodes: readonly string[];
  /** Port conflicts with other pool definitions that the stored definition does not already have. */
  readonly conflicts: readonly string[];
  readonly warnings: readonly string[];
}

/** A node with the layer 7 load balancer enabled. */
interface Candidate extends PoolNode {
  readonly isAlive: boolean;
  /** The other pools on the node. */
  readonly others: readonly { readonly name: string; readonly listeners: readonly Listener[] }[];
}

/** Compiles a definition independently of any node's settings. An invalid definition has no listeners. */
export function compileListeners(document: string | undefined): Pick<CompiledPool, "frontends" | "management"> {
  const none = { frontends: [], management: [] };
  if (document === undefined) return none;
  return tryOr(() => compile(readDocument(JSON.parse(document)), NODE_INDEPENDENT_OPTIONS), none);
}

/** Omits the `stats` port, because a pool still serves its clients if that port is in use. */
export function listListeners(document: string | undefined): readonly Listener[] {
  return compileListeners(document).frontends;
}

/** Places a definition and checks its ports. Throws a ShapeError if a node needs placement fields that are invalid. */
export function planPool(state: PlanState, name: string, document: string): PoolPlan {
  const listeners = listListeners(document);
  const candidates = listCandidates(state, name);
  const warnings: string[] = [];
  const placement = tryReadPlacement(document, candidates, warnings);
  const selected = placement && select(state, name, placement, listeners, candidates);
  const stored = { at: 0, document, ...(selected && { nodes: selected }) };
  const targets = candidates.filter((node) => isAssigned(stored, node));
  const ignoring = targets.filter(({ roles }) => roles.length === 0);
  if (placement !== undefined && ignoring.length > 0 && restrictsNodes(placement)) {
    warnings.push(
      `role, constraints and count have no effect on nodes without l7_pool_roles: ${formatNames(ignoring)}`,
    );
  }
  const problem = findPlacementProblem(stored, targets.filter(({ isAlive }) => isAlive).length);
  if (problem !== undefined) warnings.push(`${problem.problem}; ${problem.remedy}`);

  const old = state.pools().get(name) ?? { at: 0 };
  const oldListeners = listListeners(old.document);
  const conflicts: string[] = [];
  const found = targets.flatMap((node) => findConflicts(listeners, node).map((text) => ({ text, node })));
  for (const [text, entries] of Map.groupBy(found, (entry) => entry.text)) {
    const nodes = entries.map(({ node }) => node);
    const isKnown = nodes.every((node) => isAssigned(old, node) && findConflicts(oldListeners, node).includes(text));
    (isKnown ? warnings : conflicts).push(`${text} on ${formatNames(nodes)}`);
  }
  warnings.push(...findLabelConflicts(state, listeners, targets));
  return { ...(selected && { selected }), nodes: targets.map((node) => node.name), conflicts, warnings };
}

function listCandidates({ facts, pools }: PlanState, pool: string): Candidate[] {
  const others = [...pools()].flatMap(([name, stored]) =>
    name === pool ? [] : [{ name, stored, listeners: listListeners(stored.document) }],
  );
  const candidates = [...facts().nodes.values()].flatMap((view) => {
    const node = toPoolNode(view);
    if (node === undefined) return [];
    const isAlive = view.liveness === "alive";
    return [{ ...node, isAlive, others: others.filter(({ stored }) => isAssigned(stored, node)) }];
  });
  return candidates.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Invalid placement fields are only a warning while no node applies them, because stored definitions can have them. */
function tryReadPlacement(document: string, nodes: readonly PoolNode[], warnings: string[]): Placement | undefined {
  try {
    return readPlacement(JSON.parse(document));
  } catch (error) {
    if (!(error instanceof ShapeError) || nodes.some(({ roles }) => roles.length > 0)) throw error;
    warnings.push(error.message);
    return undefined;
  }
}

export function restrictsNodes(placement: Placement): boolean {
  const { role, constraints } = placement;
  return role !== DEFAULT_ROLE || needsSelection(placement) || constraints.some(({ kind }) => kind === "match");
}

/** Prefers the pool's current nodes, and then the reachable nodes that have the fewest pools. */
function select(
  { pools }: PlanState,
  name: string,
  placement: Placement,
  listeners: readonly Listener[],
  candidates: readonly Candidate[],
): string[] | undefined {
  const eligible = candidates.filter((node) => isEligible(placement, node));
  if (!needsSelection(placement) || eligible.length === 0) return undefined;
  const old = pools().get(name) ?? { at: 0 };
  const free = eligible.filter((node) => findConflicts(listeners, node).length === 0);
  // If every node has a conflict, select among them anyway, so that the conflict is reported.
  const usable = (free.length > 0 ? free : eligible).toSorted((a, b) => a.others.length - b.others.length);
  const alive = usable.filter(({ isAlive }) => isAlive);
  return selectNodes(placement, [alive.filter((node) => isAssigned(old, node)), alive, usable]).map(({ id }) => id);
}

function findConflicts(listeners: readonly Listener[], { others }: Candidate): string[] {
  return others.flatMap((other) =>
    findSharedPorts(listeners, other.listeners).map((port) => `port ${port} is used by pool ${other.name}`),
  );
}

function findSharedPorts(listeners: readonly Listener[], others: readonly Listener[]): number[] {
  return [...new Set(listeners.filter((own) => others.some((other) => overlaps(own, other))).map(({ port }) => port))];
}

/** Explains why a definition cannot have this name. Returns undefined if the name is allowed. */
export function explainReservedName(state: PlanState, name: string): string | undefined {
  if (name === ADMIN_ROUTER) return `the name ${name} is reserved for the Admin Router pool`;
  const isLabelPool =
    [...(L7_STATE.read(state)?.pools() ?? [])].some((report) => report.name === name && !isDocumentReport(report)) ||
    [...state.facts().nodes.values()].some(({ fact }) => fact.body.l7?.labelPool === name);
  return isLabelPool ? `the name ${name} is reserved for the pool that serves task labels (l7_groups)` : undefined;
}

/**
 * Checks this node's label pool. The other nodes report a conflict in their results, because only they know which of
 * their open ports labels use.
 */
function findLabelConflicts(state: PlanState, listeners: readonly Listener[], targets: readonly PoolNode[]): string[] {
  const self = targets.find(({ id }) => id === state.self.id);
  if (self === undefined) return [];
  const local = [...(L7_STATE.read(state)?.pools() ?? [])].filter((report) => !isDocumentReport(report));
  const used = local.flatMap(({ pool }) => listUsedFrontends(pool()));
  return findSharedPorts(listeners, used).map((port) => `task labels use port ${port} on ${self.name}`);
}

/** Omits the shared listeners that no label uses, because the label pool releases their ports. */
export function listUsedFrontends({ frontends, routes, applications }: Pool): Listener[] {
  return frontends.filter(({ by }) => (by === "routes" ? routes.length : by !== "application" || applications.size));
}

function formatNames(nodes: readonly PoolNode[]): string {
  const names = nodes.map(({ name }) => name);
  return formatList(names);
}
