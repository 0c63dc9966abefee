import type { AssignmentFact, NodeFact } from "../../facts/fact.ts";
import { networkFromBody } from "../allocation/fact-body.ts";
import { recordsFromAssignments } from "../allocation/remembered.ts";
import { serializeNetwork } from "../allocation/stored.ts";
import { ACTIVE_NETWORK_KEY, activeNetworkKind, allocationKind } from "../definition/kinds/allocation.ts";
import { leadersWithAssignments, type MastersContext, nodeEpoch } from "./context.ts";
import { activeNetwork, storeAllocation } from "./records.ts";

type Context = Pick<MastersContext, "member" | "definition">;

/**
 * Returns true if this node must store the published assignments on behalf of an unreachable leader. Only the live node
 * with the lowest ID stores them, so that the nodes do not all write the same records.
 */
export function isRecorder({ member }: Context): boolean {
  const [latest] = leadersWithAssignments(member);
  if (latest === undefined || member.isAlive(latest.key)) return false;
  return !member.view
    .snapshot()
    .nodes.values()
    .some(({ fact }) => fact.key < member.id && member.isAlive(fact.key));
}

/** Copies published assignments into the cluster definition if their leader has not stored them there. */
export function recordAssignments(context: Context, ignoredLeader?: string): void {
  const { member, definition } = context;
  const leaders = leadersWithAssignments(member);
  for (const leader of leaders) {
    if (leader.key === ignoredLeader) continue;
    const facts = member.view.ownedBy(leader.key, "assignment");
    // Ignore a leader that has assigned addresses only to itself. It is a reinstalled master that became the leader
    // before it found the cluster, and its assignment must be discarded.
    const hasOtherLeader = leaders.length > 1 || (activeNetwork(definition)?.leader ?? leader.key) !== leader.key;
    if (hasOtherLeader && facts.every(({ key }) => key === leader.key)) continue;
    recordLeader(context, leader, facts);
  }
}

function recordLeader(context: Context, leader: NodeFact, facts: readonly AssignmentFact[]): void {
  const { member, definition } = context;
  const epoch = nodeEpoch(leader);
  const storedEpoch = activeNetwork(definition)?.epoch ?? 0;
  const records = recordsFromAssignments(facts, member.view.snapshot().nodes);
  if (epoch > storedEpoch) recordNetwork(context, leader, facts);
  for (const record of records) {
    // A deposed leader may still list nodes that were forgotten long ago.
    const isInUse = epoch >= storedEpoch || member.isAlive(record.id);
    if (isInUse && definition.record(allocationKind, record.id) === undefined)
      storeAllocation(definition, record, epoch);
  }
}

function recordNetwork({ definition }: Context, leader: NodeFact, facts: readonly AssignmentFact[]): void {
  const body = facts.find((fact) => fact.body.vtep !== undefined)?.body;
  const network = body && networkFromBody(body)?.network;
  if (body?.vtep === undefined || network === undefined) return;
  const engine = activeNetwork(definition)?.engine;
  definition.put(activeNetworkKind, ACTIVE_NETWORK_KEY, {
    epoch: nodeEpoch(leader),
    leader: leader.key,
    network: serializeNetwork(network),
    tunnel: { vni: body.vtep.vni, port: body.vtep.port },
    ...(engine && { engine }),
  });
}
