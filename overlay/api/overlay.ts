import * as v from "valibot";
import { validateBody } from "../../agent/http/body.ts";
import { HttpError } from "../../agent/http/http-error.ts";
import { staticClusterError } from "../../agent/http/masters.ts";
import { findLeader, mayBeAlive } from "../../agent/http/nodes.ts";
import type { ApiState, MasterState } from "../../agent/http/state.ts";
import { assignmentFromBody, networkFromBody } from "../../cluster/allocation/fact-body.ts";
import { decideDelete } from "../../cluster/allocation/forget.ts";
import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { Registry } from "../../cluster/allocation/registry.ts";
import {
  buildAgentOverlay,
  buildFollowerState,
  buildMasterState,
  type StatusOf,
} from "../../cluster/allocation/state-json.ts";
import { isNodeId } from "../../cluster/allocation/types.ts";
import { tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { strictObject } from "../../lib/schema.ts";

const NAMES_SHOWN = 5;
const MAX_FORGOTTEN = 1000;
/** An upper bound on cluster size. */
const MAX_AGENTS = 65_536;

const ipv4 = v.pipe(
  v.string(),
  v.check((text) => tryParseIp(text)?.family === 4, "expected an IPv4 address"),
);
const nodeId = v.pipe(v.string(), v.check(isNodeId, "expected a node ID"));
const deleteRequest = strictObject({ agents: v.pipe(v.array(ipv4), v.maxLength(MAX_AGENTS)) });
const forgetRequest = strictObject({ nodes: v.pipe(v.array(nodeId), v.nonEmpty(), v.maxLength(MAX_FORGOTTEN)) });

/** Handles `GET /overlay-master/state`. */
export function overlayMasterState(state: ApiState): object {
  const { network, leading } = requireMaster(state, "show the state of the overlay");
  if (leading === undefined) return buildFollowerState(network);
  const vni = state
    .facts()
    .assignments.values()
    .find(({ body }) => body.vtep !== undefined)?.body.vtep?.vni;
  return buildMasterState(leading.registry, leading.epoch, state.statusOf, vni);
}

/**
 * Handles `GET /overlay-agent/overlay`. As in DC/OS, `overlays` is omitted until the node has an assignment. The
 * additional key `refused` explains a rejected allocation request.
 */
export function overlayAgentOverlay(state: ApiState): object {
  const { self } = state;
  const { attempts } = state.overlay();
  const body = state.facts().assignments.get(self.id)?.body;
  const network = body && networkFromBody(body)?.network;
  if (body === undefined || network === undefined) {
    const refused = body?.refusal;
    return { configuration_attempts: attempts, ip: self.address, ...(refused !== undefined && { refused }) };
  }
  const refusals = new Map(listOverlayAssignments(body).map(({ name, refusal }) => [name, refusal]));
  const statusOf: StatusOf = (node, overlay) => {
    const error = refusals.get(overlay);
    if (error === undefined) return state.statusOf(node, overlay);
    return { node, overlay, status: "STATUS_FAILED", error, containers: 0 };
  };
  return buildAgentOverlay(assignmentFromBody(body), network, self.address, attempts, statusOf, body.vtep?.vni);
}

/** Handles `POST /overlay-master/agents/delete`, which removes nodes by address and returns the new state. */
export async function deleteAgents(state: ApiState, body: unknown): Promise<object> {
  const tried = "delete overlay agents";
  const registry = requireLeaderRegistry(state, tried);
  const { agents } = validateBody(deleteRequest, body, tried, '{"agents": ["<IPv4 address>"]}');
  const decision = decideDelete(registry, agents, (id) => mayBeAlive(state, id));
  if ("status" in decision) {
    const code = ({ 409: "busy", 503: "unavailable" } as const)[decision.status];
    throw new HttpError(decision.status, code, { tried, said: decision.message });
  }
  if (decision.forget.length > 0) await state.forget(decision.forget);
  return overlayMasterState(state);
}

/** Handles `POST /v1/nodes/forget`, which removes nodes by ID. */
export async function forgetNodes(state: ApiState, body: unknown): Promise<{ readonly forgotten: readonly string[] }> {
  const tried = "forget nodes";
  const { nodes } = validateBody(forgetRequest, body, tried, '{"nodes": ["ID"]} with IDs from GET /v1/nodes');
  const ids = [...new Set(nodes)];
  if (state.gossip() === undefined) throw staticClusterError(tried);
  requireSettled(state, tried);
  const unknown = ids.filter((id) => !isKnown(state, id));
  if (unknown.length > 0) {
    const remedy = "use GET /v1/nodes to list the IDs; no nodes were removed";
    throw new NetError("not-found", { tried, said: `unknown node ID ${formatNames(unknown)}`, remedy });
  }
  const alive = ids.filter((id) => mayBeAlive(state, id));
  if (alive.length > 0) {
    const reason = `${formatNames(alive)} may be alive and still using the allocated addresses`;
    const remedy = "stop the node's agent and wait until the node is unreachable; no nodes were removed";
    throw new NetError("busy", { tried, said: reason, remedy });
  }
  await state.forget(ids);
  return { forgotten: ids };
}

function requireMaster(state: ApiState, tried: string): MasterState {
  const master = state.master();
  if (master !== undefined) return master;
  if (state.gossip() === undefined) throw staticClusterError(tried);
  const masters = [...state.facts().nodes.values()].filter(({ fact }) => fact.body.role === "master");
  const names = masters.map(({ fact }) => `${fact.body.name} (${fact.body.addresses[0]})`);
  throw new NetError("not-found", {
    tried,
    said: "this node is not a master",
    remedy: names.length === 0 ? "retry on a master (none discovered yet)" : `retry on a master: ${formatNames(names)}`,
  });
}

/** Returns the allocation registry. Throws unless this node is the leader and has completed the initial sync. */
function requireLeaderRegistry(state: ApiState, tried: string): Registry {
  const { leading, problem } = requireMaster(state, tried);
  if (leading === undefined) throw notLeaderError(state, tried, problem);
  requireSettled(state, tried);
  return leading.registry;
}

function requireSettled(state: ApiState, tried: string): void {
  if (state.isSettled()) return;
  throw new NetError("unavailable", {
    tried,
    said: "the agent has just started and is still discovering other nodes",
    remedy: "retry in 30 seconds",
  });
}

/**
 * Returns an error that names the leader. A redirect would not work, because the leader's API listens on the leader's
 * loopback address.
 */
function notLeaderError(state: ApiState, tried: string, problem: string | undefined): NetError {
  const leader = findLeader(state);
  const noLeader = problem === undefined ? "the overlay has no leader" : `this master cannot lead: ${problem}`;
  return new NetError("unavailable", {
    tried,
    said: leader === undefined ? noLeader : `the overlay leader is ${leader.name}, not this master`,
    remedy: leader === undefined ? "retry after a leader is elected" : `retry on ${leader.name} (${leader.address})`,
  });
}

function isKnown(state: ApiState, id: string): boolean {
  const { nodes, assignments } = state.facts();
  if (nodes.has(id) || assignments.has(id) || state.masters?.()?.allocatedNodes().has(id)) return true;
  if (state.master()?.leading?.registry.records.has(id)) return true;
  for (const member of state.members()) if (member.id === id && member.status !== "forgotten") return true;
  return false;
}

function formatNames(names: readonly string[]): string {
  const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : "";
  return `${names.slice(0, NAMES_SHOWN).join(", ")}${more}`;
}
