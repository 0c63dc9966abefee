import { contains, equalIp, formatIp, type Ip, type Prefix } from "../../lib/address.ts";
import type { Cluster, ClusterNode, NodeSubnets, Overlay, OverlayRange } from "../networks/cluster.ts";
import { currentAssignments } from "./assignment.ts";
import type { OverlayNetwork } from "./network.ts";
import type { Assignment, LeaderNetwork } from "./types.ts";

export interface ClusterFacts {
  readonly networks: Iterable<LeaderNetwork>;
  readonly assignments: Iterable<Assignment>;
  /** Returns a node's self-reported addresses, which stay current while the masters are down. */
  readonly addressesOf: (node: string) => NodeAddresses | undefined;
  /** The VXLAN network identifier, UDP port and bridge MTU. They have the same meaning as in the nodes file. */
  readonly vni: number;
  readonly port: number;
  readonly overlayMtu: number | undefined;
}

export interface NodeAddresses {
  readonly address: Ip;
  readonly address6: Ip | undefined;
}

/**
 * Builds the data plane's Cluster from facts, using node IDs as names. Returns undefined until a leader has published.
 * Includes a disabled overlay while any node has a subnet in it, so that its containers stay connected.
 */
export function buildCluster(facts: ClusterFacts): Cluster | undefined {
  let newest: LeaderNetwork | undefined;
  for (const fact of facts.networks) if (newest === undefined || fact.epoch > newest.epoch) newest = fact;
  if (newest === undefined) return undefined;
  const { network } = newest;
  const assignments = currentAssignments(facts.assignments);
  return {
    vni: facts.vni,
    port: facts.port,
    overlayMtu: facts.overlayMtu,
    vtepMtu: network.vtepMtu,
    overlays: overlaysInUse(network, assignments),
    nodes: buildNodes(network, assignments, facts.addressesOf),
    isAllocatedInOrder: true,
  };
}

function overlaysInUse(network: OverlayNetwork, assignments: readonly Assignment[]): Overlay[] {
  const held = new Set(assignments.flatMap(({ subnets }) => [...subnets.keys()]));
  return network.overlays.filter(({ enabled, name }) => enabled || held.has(name));
}

/** If two nodes claim one address, prefers the node that the leader recorded at that address. */
function buildNodes(
  network: OverlayNetwork,
  assignments: readonly Assignment[],
  addressesOf: ClusterFacts["addressesOf"],
): ClusterNode[] {
  const byAddress = new Map<string, { node: ClusterNode; isRecordedAddress: boolean }>();
  for (const assignment of assignments) {
    const reported = addressesOf(assignment.node);
    const address = reported?.address ?? assignment.address;
    if (assignment.vtep === undefined || address === undefined) continue;
    const isRecordedAddress = assignment.address !== undefined && equalIp(assignment.address, address);
    const node: ClusterNode = {
      name: assignment.node,
      address,
      address6: reported === undefined ? assignment.address6 : reported.address6,
      vtep: assignment.vtep,
      subnets: subnetsWithin(network, assignment.subnets),
      pathMtu: undefined,
    };
    const key = formatIp(address);
    const existing = byAddress.get(key);
    if (existing === undefined || (isRecordedAddress && !existing.isRecordedAddress))
      byAddress.set(key, { node, isRecordedAddress });
  }
  return [...byAddress.values()].map(({ node }) => node).sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Drops subnets that an earlier leader allocated from a range that has since been replaced. */
function subnetsWithin(
  network: OverlayNetwork,
  subnets: ReadonlyMap<string, NodeSubnets>,
): ReadonlyMap<string, NodeSubnets> {
  const retained = new Map<string, NodeSubnets>();
  for (const overlay of network.overlays) {
    const held = subnets.get(overlay.name);
    if (held === undefined) continue;
    retained.set(overlay.name, { v4: keepIfInRange(overlay.v4, held.v4), v6: keepIfInRange(overlay.v6, held.v6) });
  }
  return retained;
}

function keepIfInRange(range: OverlayRange | undefined, held: Prefix | undefined): Prefix | undefined {
  if (range === undefined || held === undefined) return undefined;
  return held.length === range.nodeLength && contains(range.subnet, held.ip) ? held : undefined;
}
