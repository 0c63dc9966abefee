import * as v from "valibot";
import { validateBody } from "../../agent/http/body.ts";
import { formatNames, requireForgettable, requireSettled } from "../../agent/http/forget.ts";
import { staticClusterError } from "../../agent/http/masters.ts";
import { findLeader, mayBeAlive } from "../../agent/http/nodes.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { assignmentFromBody, networkFromBody } from "../../cluster/allocation/fact-body.ts";
import { selectByAddress } from "../../cluster/allocation/forget.ts";
import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { Registry } from "../../cluster/allocation/registry.ts";
import {
  buildAgentOverlay,
  buildFollowerState,
  buildMasterState,
  type StatusOf,
} from "../../cluster/allocation/state-json.ts";
import type { MasterReport } from "../../cluster/source.ts";
import { tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import { OVERLAY_STATE } from "../agent/state.ts";

/** An upper bound on cluster size. */
const MAX_AGENTS = 65_536;

const ipv4 = v.pipe(
  v.string(),
  v.check((text) => tryParseIp(text)?.family === 4, "expected an IPv4 address"),
);
const deleteRequest = strictObject({
  agents: v.pipe(v.array(ipv4), v.maxLength(MAX_AGENTS)),
  force: v.optional(v.boolean(), false),
});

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
  const { attempts } = OVERLAY_STATE.get(state);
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
  const { agents, force } = validateBody(deleteRequest, body, tried, '{"agents": ["<IPv4 address>"]}');
  const selected = selectByAddress(registry, agents, (id) => mayBeAlive(state, id));
  const ids = [...selected.keys()];
  await requireForgettable(state, ids, { tried, force, name: (id) => `${selected.get(id)} (${id})` });
  if (ids.length > 0) await state.forget(ids);
  return overlayMasterState(state);
}

function requireMaster(state: ApiState, tried: string): MasterReport {
  const master = state.master();
  if (master !== undefined) return master;
  if (state.gossip() === undefined) throw staticClusterError(tried);
  const masters = [...state.facts().nodes.values()].filter(({ fact }) => fact.body.role === "master");
  const names = masters.map(({ fact }) => `${fact.body.name} (${fact.body.addresses[0]})`);
  throw new NetError("not-found", {
    tried,
    reason: "this node is not a master",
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

/**
 * Returns an error that names the leader. A redirect would not work, because the leader's API listens on the leader's
 * loopback address.
 */
function notLeaderError(state: ApiState, tried: string, problem: string | undefined): NetError {
  const leader = findLeader(state);
  const noLeader = problem === undefined ? "the overlay has no leader" : `this master cannot lead: ${problem}`;
  return new NetError("unavailable", {
    tried,
    reason: leader === undefined ? noLeader : `the overlay leader is ${leader.name}, not this master`,
    remedy: leader === undefined ? "retry after a leader is elected" : `retry on ${leader.name} (${leader.address})`,
  });
}
