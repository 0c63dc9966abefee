import type { NodeFact } from "../facts/fact.ts";
import type { NodeView, Snapshot } from "../facts/view.ts";
import { prefer } from "../inventory/reachable.ts";
import type { Cluster } from "./naming.ts";

export interface ClusterAddressOptions {
  /** The key of the fact that describes this node. */
  readonly node: string;
  /** This node's public addresses, in canonical form. */
  readonly publicAddresses: readonly string[];
  /** Returns all DC/OS masters, migrated or not. If the list is empty, the masters are taken from the node facts. */
  readonly dcosMasters?: (() => readonly string[]) | undefined;
}

const isMaster = ({ fact }: NodeView): boolean => fact.body.role === "master";
const isUp = ({ liveness, host }: NodeView): boolean => liveness === "alive" || host === "serving";
const reportsLeader = ({ fact }: NodeView): boolean => fact.body.authority.leading !== undefined;

/** Derives the master, leader and local addresses from node facts. */
export function deriveClusterAddresses(
  { nodes }: Pick<Snapshot, "nodes">,
  { node, publicAddresses, dcosMasters }: ClusterAddressOptions,
): Cluster {
  const masters = nodes.select(isMaster).toSorted((a, b) => (a.fact.key < b.fact.key ? -1 : 1));
  const listed = dcosMasters?.() ?? [];
  return {
    masters: listed.length > 0 ? listed : masters.flatMap(({ fact }) => fact.body.addresses[0] ?? []),
    leader: findLeaderAddresses(nodes),
    node: nodes.get(node)?.fact.body.addresses ?? [],
    publicNode: publicAddresses,
  };
}

/** Returns the address at which a node has last found the leading Mesos master. */
export function findMesosLeader(nodes: Snapshot["nodes"]): string | undefined {
  return findNewest(nodes.select(reportsLeader), ({ body }) => body.authority.leading?.since)?.body.authority.leading
    ?.address;
}

/**
 * Returns the Mesos leader's address from the latest report. A master reports none if the leader's name resolves to a
 * loopback address or not at all. The master that saw the leader most recently then takes its place.
 */
function findLeaderAddresses(nodes: Snapshot["nodes"]): readonly string[] {
  const address = findMesosLeader(nodes);
  const masters = nodes.select(isMaster);
  if (address === undefined)
    return findNewest(masters, ({ body }) => body.authority.masterSince)?.body.addresses.slice(0, 1) ?? [];
  const isLeader = (node: NodeView) => isUp(node) && node.fact.body.addresses.includes(address);
  const leader = masters.find(isLeader) ?? nodes.values().find(isLeader);
  return [leader?.fact.body.addresses[0] ?? address];
}

/** Returns the live node with the latest time. If no agent runs, the last reports of hosts that still answer apply. */
function findNewest(nodes: readonly NodeView[], since: (fact: NodeFact) => number | undefined): NodeFact | undefined {
  const usable = nodes.filter((node) => isUp(node) && since(node.fact) !== undefined);
  const facts = prefer(usable, ({ liveness }) => liveness === "alive").map(({ fact }) => fact);
  return facts.reduce<NodeFact | undefined>((a, b) => ((since(b) ?? 0) > (a ? (since(a) ?? 0) : 0) ? b : a), undefined);
}
