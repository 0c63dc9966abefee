import * as v from "valibot";
import type { MasterOperations, StoreStatus } from "../../cluster/allocation/operations.ts";
import { isNodeId } from "../../cluster/allocation/types.ts";
import { requireNotServing, SIGNS_WITHOUT_AGENT } from "../../cluster/serving.ts";
import { NetError } from "../../lib/error.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import { validateBody } from "./body.ts";
import type { ApiState } from "./state.ts";

const MAX_STORE_LENGTH = 4096;
const NODE_EXAMPLE = '{"node": "ID"} with an ID from GET /v1/nodes';

const nodeId = v.pipe(v.string(), v.check(isNodeId, "expected a node ID"));
const nodeRequest = strictObject({ node: nodeId });
const renumberRequest = strictObject({ node: nodeId, force: v.optional(v.boolean(), false) });
const storeRequest = strictObject({ store: v.pipe(v.string(), v.maxLength(MAX_STORE_LENGTH)) });

/** Handles `POST /v1/nodes/promote` and `/v1/nodes/demote`. */
export async function changeNode(state: ApiState, action: "promote" | "demote", body: unknown): Promise<object> {
  const tried = `${action} a node`;
  const { node } = validateBody(nodeRequest, body, tried, NODE_EXAMPLE);
  const operations = requireOperations(state, tried);
  requireKnownNode(state, node, tried);
  return { node, ...(await operations[action](node)) };
}

/** Handles `POST /v1/nodes/renumber`. */
export async function renumberNode(state: ApiState, body: unknown): Promise<object> {
  const tried = "renumber a node";
  const { node, force } = validateBody(renumberRequest, body, tried, NODE_EXAMPLE);
  const operations = requireOperations(state, tried);
  requireKnownNode(state, node, tried);
  if (!force) {
    // Only the containers matter, because the leader renumbers only a node whose agent is alive.
    await requireNotServing(state.serving(), [node], {
      tried,
      ignored: ["agent", ...SIGNS_WITHOUT_AGENT],
      remedy: () => "stop the node's containers and try again, or use --force to disconnect them",
    });
  }
  return { node, ...(await operations.renumber(node)) };
}

function requireKnownNode(state: ApiState, node: string, tried: string): void {
  if (state.facts().nodes.has(node)) return;
  const remedy = "use GET /v1/nodes to list the IDs";
  throw new NetError("not-found", { tried, reason: `unknown node ID ${node}`, remedy });
}

/** Handles `GET /v1/store`. */
export async function showStore(state: ApiState): Promise<StoreStatus> {
  return requireOperations(state, "show the allocation store").status();
}

/** Handles `POST /v1/store`. */
export async function moveStore(state: ApiState, body: unknown): Promise<StoreStatus> {
  const tried = "move the allocation store";
  const { store } = validateBody(storeRequest, body, tried, '{"store": "file"} or {"store": "etcd://HOST:PORT/PATH"}');
  return requireOperations(state, tried).moveStore(store);
}

function requireOperations(state: ApiState, tried: string): MasterOperations {
  const operations = state.masters?.()?.commands;
  if (operations === undefined) throw staticClusterError(tried);
  return operations;
}

export function staticClusterError(tried: string): NetError {
  const remedy =
    "inspect the overlay with `dcos-net overlay show` or GET /v1/nodes, and edit the nodes file to change it";
  return new NetError("not-found", { tried, reason: "a static cluster has no master", remedy });
}
