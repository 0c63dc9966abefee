import type { StoredPool } from "../../cluster/definition/kinds/pool.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import { localFrameworkId } from "../../inventory/adapters/agent.ts";
import { taskKey } from "../../inventory/task.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import { isPlacedOn, type Placement, type PoolNode, readPlacement } from "../edge-lb/placement.ts";

export type StoredDefinition = StoredPool;

/** A node that serves a pool or is expected to serve it. */
export interface PoolNodeEntry {
  readonly id: string;
  readonly name: string;
  readonly address: string;
  /** `waiting` means that the node has not opened any port of the pool, and `partial` that it has opened only some. */
  readonly state: "serving" | "partial" | "waiting" | "unreachable";
  readonly ports: readonly number[];
  /** The expected ports that a reachable node has not opened. */
  readonly closedPorts: readonly number[];
}

export interface PlacementProblem {
  readonly problem: string;
  readonly remedy: string;
}

/** Returns undefined if the node has layer 7 disabled. */
export function toPoolNode({ fact: { key: id, body } }: NodeView): PoolNode | undefined {
  return body.l7 && { id, name: body.name, addresses: body.addresses, ...body.l7 };
}

/**
 * Returns the ports that a node publishes for a pool, or undefined if the node does not run the pool. Ignores the
 * node's label pool, so that its ports are not attributed to a definition with the same name.
 */
export function findPublishedPorts({ inventory, nodes }: Snapshot, node: string, pool: string): number[] | undefined {
  if (nodes.get(node)?.fact.body.l7?.labelPool === pool) return undefined;
  const frameworkId = localFrameworkId("balancer", { id: node, addresses: [] }, "dcos-net");
  const task = inventory.registrations.get(taskKey({ frameworkId, taskId: `pool.${pool}` }));
  return task?.body.ports.flatMap(({ container }) => container ?? []);
}

const parsePlacement = memoWeak(({ document = "{}" }: StoredDefinition): Placement | ShapeError => {
  try {
    return readPlacement(JSON.parse(document));
  } catch (error) {
    return error instanceof ShapeError ? error : new ShapeError("", "the definition is not valid JSON");
  }
});

/** Returns true if the stored definition places the pool on the node. */
export function isAssigned(stored: StoredDefinition, node: PoolNode | undefined): boolean {
  if (node === undefined || stored.document === undefined) return false;
  const placement = parsePlacement(stored);
  return placement instanceof ShapeError ? node.roles.length === 0 : isPlacedOn(node, () => placement, stored.nodes);
}

/** Lists the nodes that a pool is placed on, and any other nodes that run the pool, sorted by name. */
export function listPoolNodes(
  facts: Snapshot,
  pool: string,
  stored: StoredDefinition,
  expectedPorts: readonly number[] = [],
): PoolNodeEntry[] {
  const entries = [...facts.nodes].flatMap(([id, node]): PoolNodeEntry[] => {
    const ports = findPublishedPorts(facts, id, pool);
    if (ports === undefined && !isAssigned(stored, toPoolNode(node))) return [];
    const { name, addresses } = node.fact.body;
    const entry = { id, name, address: addresses[0] ?? "", ports: ports ?? [] };
    if (node.liveness !== "alive") return [{ ...entry, state: "unreachable", closedPorts: [] }];
    const closedPorts = [...new Set(expectedPorts)].filter((port) => !entry.ports.includes(port));
    const state = entry.ports.length === 0 ? "waiting" : closedPorts.length > 0 ? "partial" : "serving";
    return [{ ...entry, state, closedPorts }];
  });
  return entries.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Reports a pool that has no reachable node, or fewer reachable nodes than its `count`. */
export function findPlacementProblem(stored: StoredDefinition, reachable: number): PlacementProblem | undefined {
  const placement = parsePlacement(stored);
  if (placement instanceof ShapeError) {
    const remedy = "correct the pool definition with `dcos-net pool update`";
    return reachable > 0 ? undefined : { problem: `no node serves the pool: ${placement.message}`, remedy };
  }
  const { role, count = 1 } = placement;
  const wanted = stored.nodes === undefined ? Math.min(count, 1) : count;
  if (reachable >= wanted) return undefined;
  const reselect = stored.nodes === undefined ? "" : "; then select the nodes again: `dcos-net pool update FILE`";
  return {
    problem: reachable === 0 ? "no node serves the pool" : `the pool has ${reachable} of its ${count} nodes`,
    remedy: `enable l7 on a node that has the role ${role} in l7_pool_roles and meets the pool's constraints, and restart its agent${reselect}`,
  };
}

export function countReachable(nodes: readonly PoolNodeEntry[]): number {
  return nodes.filter(({ state }) => state !== "unreachable").length;
}

/** Lists the pools that have too few nodes. The search for a pool's nodes ends as soon as it has enough. */
export function listUnplacedPools(
  facts: Snapshot,
  pools: ReadonlyMap<string, StoredDefinition>,
): (PlacementProblem & { readonly pool: string })[] {
  return [...pools].flatMap(([pool, stored]) => {
    if (stored.document === undefined) return [];
    let reachable = 0;
    for (const [id, node] of facts.nodes) {
      if (node.liveness !== "alive") continue;
      if (!isAssigned(stored, toPoolNode(node)) && findPublishedPorts(facts, id, pool) === undefined) continue;
      reachable += 1;
      if (findPlacementProblem(stored, reachable) === undefined) return [];
    }
    const problem = findPlacementProblem(stored, reachable);
    return problem === undefined ? [] : [{ pool, ...problem }];
  });
}
