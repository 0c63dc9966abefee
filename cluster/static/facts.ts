import { type Fact, factName } from "../../facts/fact.ts";
import type { FactChange } from "../../facts/view.ts";
import { formatIp, networkPrefix } from "../../lib/address.ts";
import { toAssignmentBody } from "../allocation/fact-body.ts";
import type { OverlayNetwork } from "../allocation/network.ts";
import { defaultAllocationRequest } from "../allocation/types.ts";
import type { Cluster, ClusterNode } from "../networks/cluster.ts";

/** Returns a node's addresses in canonical form, IPv4 first. */
export function nodeAddresses({ address, address6 }: ClusterNode): string[] {
  return [address, address6].flatMap((ip) => (ip === undefined ? [] : formatIp(ip)));
}

/** Every node in a static cluster runs containers and has a subnet in each overlay. */
export const STATIC_REQUEST = defaultAllocationRequest("agent");
/** A static cluster has no leader, so the epoch never changes. */
const EPOCH = 1;

/**
 * Synthesizes a node fact and an assignment for each node in a static cluster. Node `self` gets only an assignment,
 * because it publishes its own node fact.
 */
export function buildStaticFacts(cluster: Cluster, self: string, observedAt: number): Fact[] {
  return cluster.nodes.flatMap((node) => {
    const { name } = node;
    const head = { owner: name, key: name, version: 1, observedAt };
    const assignment = buildStaticAssignment(node, cluster);
    return [
      ...(name === self ? [] : [{ ...head, kind: "node", body: buildNodeBody(node) } as const]),
      ...(assignment === undefined ? [] : [{ ...head, kind: "assignment", body: assignment } as const]),
    ];
  });
}

/** Returns the changes that update a view from the facts of `before` to those of `after`. */
export function diffStaticFacts(before: Cluster | undefined, after: Cluster, self: string, now: number): FactChange[] {
  const hasSameSettings = Bun.deepEquals({ ...before, nodes: [] }, { ...after, nodes: [] });
  const earlier = new Map(hasSameSettings ? before?.nodes.map((node) => [node.name, node]) : []);
  const unchanged = new Set(
    after.nodes.flatMap((node) => (Bun.deepEquals(node, earlier.get(node.name)) ? node.name : [])),
  );
  const index = (cluster: Cluster | undefined): Map<string, Fact> => {
    const nodes = cluster?.nodes.filter(({ name }) => !unchanged.has(name)) ?? [];
    const facts = buildStaticFacts({ ...(cluster ?? after), nodes }, self, now);
    return new Map(facts.map((fact) => [`${fact.owner} ${factName(fact)}`, fact]));
  };
  const [old, current] = [index(before), index(after)];
  const removed = [...old].filter(([key]) => !current.has(key));
  const changed = [...current].filter(([key, { body }]) => !Bun.deepEquals(body, old.get(key)?.body));
  return [
    ...removed.map(([, fact]) => ({ type: "remove", owner: fact.owner, name: factName(fact) }) as const),
    ...changed.map(([, fact]) => ({ type: "put", fact }) as const),
  ];
}

function buildNodeBody(node: ClusterNode) {
  const defaults = { versions: {}, authority: { agents: [] } };
  return {
    name: node.name,
    role: "agent" as const,
    addresses: nodeAddresses(node),
    allocationRequest: STATIC_REQUEST,
    ...defaults,
  };
}

function buildStaticAssignment(node: ClusterNode, cluster: Cluster) {
  const { name, address, address6, vtep, subnets } = node;
  const network: OverlayNetwork = {
    vtepSubnet: networkPrefix(vtep.ip),
    vtepSubnet6: vtep.ip6 && networkPrefix(vtep.ip6),
    macOui: vtep.mac.slice(0, 8),
    vtepMtu: cluster.vtepMtu,
    overlays: cluster.overlays,
  };
  const assignment = {
    node: name,
    epoch: EPOCH,
    address,
    address6,
    vtep,
    subnets,
    allocationRequest: STATIC_REQUEST,
    refused: [],
  };
  return toAssignmentBody(assignment, network, cluster);
}
