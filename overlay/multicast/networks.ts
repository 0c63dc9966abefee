import type { Cluster, ClusterNode, Overlay } from "../../cluster/networks/cluster.ts";
import { findProjectBroadcast } from "../../cluster/networks/ranges.ts";
import { bridgeName } from "../../cluster/networks/subnet.ts";
import { MULTICAST_PORT_PREFIX } from "../../firewall/agent-ports.ts";
import type { Ip, Prefix } from "../../lib/address.ts";
import { listSubnets } from "../table.ts";

/** Other programs, and the cluster's own tunnel, normally use the lower half of the identifiers. */
const FIRST_VNI = 0x80_0000;

/** A project network whose multicast and broadcast this node exchanges with other nodes. */
export interface CarriedNetwork {
  readonly name: string;
  readonly bridge: string;
  /** The name of the VXLAN device on the bridge. */
  readonly port: string;
  readonly vni: number;
  /** This node's subnets. */
  readonly subnets: readonly Prefix[];
  readonly broadcast: Ip | undefined;
  /** The tunnel addresses of the other nodes that have containers on the network. */
  readonly peers: readonly Ip[];
}

type Obstacle =
  | { readonly reason: "disabled" }
  /** `nodes` lists the IDs of the nodes that cannot receive copies. */
  | { readonly reason: "unsupported"; readonly nodes: readonly string[] }
  /** `other` is the network or tunnel that has the same identifier. */
  | { readonly reason: "collision"; readonly other: string };

/** A project network whose local containers miss the multicast of some other nodes. */
export type DividedNetwork = { readonly name: string } & Obstacle;

export interface MulticastInput {
  readonly cluster: Cluster;
  readonly self: ClusterNode;
  readonly isEnabled: boolean;
  /** Returns the IDs of the nodes that have containers on a network. */
  readonly listMembers: (network: string) => readonly string[];
  readonly supportsMulticast: (node: string) => boolean;
}

export interface MulticastNetworks {
  readonly carried: readonly CarriedNetwork[];
  readonly divided: readonly DividedNetwork[];
}

/** Every node derives the same identifier from the name, so the nodes need no allocation. */
export function deriveVni(network: string): number {
  return FIRST_VNI + (new Bun.CryptoHasher("sha256").update(network).digest().readUIntBE(0, 3) % FIRST_VNI);
}

/**
 * Selects the networks that need a port. A network has one as soon as any node has a container on it, because the first
 * container on a second node must reach the others at once.
 */
export function selectNetworks(input: MulticastInput): MulticastNetworks {
  const { cluster, self } = input;
  const projects = cluster.nodes.length > 1 ? cluster.overlays.filter(({ project }) => project !== undefined) : [];
  if (projects.length === 0) return { carried: [], divided: [] };
  const nodes = new Map(cluster.nodes.map((node) => [node.name, node]));
  const carried: CarriedNetwork[] = [];
  const divided: DividedNetwork[] = [];
  for (const [vni, overlays] of Map.groupBy(projects, ({ name }) => deriveVni(name))) {
    for (const overlay of overlays) {
      const members = input.listMembers(overlay.name).flatMap((id) => nodes.get(id) ?? []);
      const others = members.filter((node) => node !== self);
      const peers = others.filter(({ name }) => input.supportsMulticast(name));
      const unsupported = others.flatMap((node) => (peers.includes(node) ? [] : node.name));
      const rival = vni === cluster.vni ? "the tunnel" : overlays.find((each) => each !== overlay)?.name;
      const obstacle = findObstacle(input.isEnabled, rival, unsupported);
      if (obstacle && members.includes(self) && others.length > 0) divided.push({ name: overlay.name, ...obstacle });
      // Neither of two networks gets a shared identifier, so that nodes with different views cannot connect them.
      if (input.isEnabled && rival === undefined && members.length > 0)
        carried.push(describeNetwork(overlay, vni, self, peers));
    }
  }
  return { carried, divided };
}

function findObstacle(
  isEnabled: boolean,
  rival: string | undefined,
  unsupported: readonly string[],
): Obstacle | undefined {
  if (!isEnabled) return { reason: "disabled" };
  if (rival !== undefined) return { reason: "collision", other: rival };
  return unsupported.length === 0 ? undefined : { reason: "unsupported", nodes: unsupported.toSorted() };
}

function describeNetwork(
  overlay: Overlay,
  vni: number,
  self: ClusterNode,
  peers: readonly ClusterNode[],
): CarriedNetwork {
  const { name } = overlay;
  const own = self.subnets.get(name);
  return {
    name,
    bridge: bridgeName("d", name),
    port: `${MULTICAST_PORT_PREFIX}${vni.toString(16)}`,
    vni,
    subnets: own === undefined ? [] : listSubnets(own),
    broadcast: findProjectBroadcast(overlay),
    peers: peers.map(({ vtep }) => vtep.ip.ip),
  };
}
