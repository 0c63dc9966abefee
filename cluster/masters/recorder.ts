import type { AssignmentFact, NodeFact } from "../../facts/fact.ts";
import { formatIp } from "../../lib/address.ts";
import { networkFromBody } from "../allocation/fact-body.ts";
import type { NodeRecord } from "../allocation/registry.ts";
import { recordsFromAssignments } from "../allocation/remembered.ts";
import { serializeNetwork } from "../allocation/stored.ts";
import { ACTIVE_NETWORK_KEY, activeNetworkKind, allocationKind } from "../definition/kinds/allocation.ts";
import { supportsDefinition } from "../definition/support.ts";
import { leadersWithAssignments, type MastersContext, nodeEpoch, nodeFact } from "./context.ts";
import { activeNetwork, findConflicts, heldAllocations, storeAllocation, storeRelease } from "./records.ts";

type Context = Pick<MastersContext, "member" | "definition">;

/**
 * Returns true if this node must store the published assignments on the leader's behalf, because the leader runs an
 * older release or is unreachable. Only the eligible live node with the lowest ID stores them, so that the nodes do not
 * all write the same records.
 */
export function isRecorder({ member }: Context): boolean {
  const canRecord = ({ key, body }: NodeFact): boolean => member.isAlive(key) && supportsDefinition(body);
  const [latest] = leadersWithAssignments(member);
  if (latest === undefined || canRecord(latest)) return false;
  return !member.view
    .snapshot()
    .nodes.values()
    .some(({ fact }) => fact.key < member.id && canRecord(fact));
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
  const isOlderLiveLeader = member.isAlive(leader.key) && !supportsDefinition(leader.body);
  if (epoch > storedEpoch || (epoch === storedEpoch && isOlderLiveLeader)) {
    recordNetwork(context, leader, facts);
    if (!supportsDefinition(leader.body)) mirrorOlderLeader(context, records, epoch);
  }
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

/**
 * Updates the stored allocations to match the assignments of a leader that runs an older release. Such a leader
 * withdraws an assignment if the node was forgotten, or if another node has taken over its address.
 */
function mirrorOlderLeader({ member, definition }: Context, records: readonly NodeRecord[], epoch: number): void {
  const withdrawn = new Map(heldAllocations(definition).map((record) => [record.id, record]));
  for (const record of records) {
    // Keep the stored address of a node that gossip has expired.
    const known = nodeFact(member, record.id) === undefined ? withdrawn.get(record.id) : undefined;
    storeAllocation(definition, { ...(known ?? record), vtep: record.vtep, subnets: record.subnets }, epoch);
    withdrawn.delete(record.id);
  }
  if (withdrawn.size === 0) return;
  const addresses = new Set(records.map(({ address }) => formatIp(address)));
  const reallocated = new Set(findConflicts([...records, ...withdrawn.values()]).map(({ nodes }) => nodes[1]));
  for (const record of withdrawn.values()) {
    if (member.isAlive(record.id)) continue;
    const isSuperseded = addresses.has(formatIp(record.address)) && !reallocated.has(record.id);
    if (isSuperseded) storeAllocation(definition, { ...record, superseded: true }, epoch);
    else storeRelease(definition, record.id);
  }
}
