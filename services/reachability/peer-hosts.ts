import type { KnownMember } from "../../cluster/membership/member.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import type { Snapshot } from "../../facts/view.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { type Ip, tryParseIp } from "../../lib/address.ts";
import type { PeerHost } from "./hosts.ts";

export interface PeerSources {
  readonly self: string;
  readonly cluster: Cluster | undefined;
  readonly nodes: Snapshot["nodes"];
  /** Undefined in a static cluster, whose nodes all count as alive. */
  readonly members: Iterable<KnownMember> | undefined;
  /** The gossip port of the nodes of a static cluster. */
  readonly gossipPort: number;
  /** Returns true if an operator has removed or forgotten the node, which gossip learns only later. */
  readonly isRemoved: (member: KnownMember) => boolean;
}

/** Lists the hosts to probe by node ID. */
export function listPeerHosts({ self, cluster, nodes, members, gossipPort, isRemoved }: PeerSources) {
  const tunnels = new Map(cluster?.nodes.map(({ name, vtep }) => [name, vtep.ip.ip]));
  const peers = new Map<string, PeerHost>();
  const add = (id: string, address: Ip | undefined, port: number, status: PeerHost["status"]): void => {
    const { name = id, nat } = nodes.get(id)?.fact.body ?? {};
    // The address of a node behind NAT can belong to another machine in this host's network.
    const [tunnel, underlay] = [onlyIpv4(tunnels.get(id)), nat ? undefined : onlyIpv4(address)];
    if (id !== self) peers.set(id, { name, tunnel, underlay, gossipPort: port, status });
  };
  if (members === undefined)
    for (const { name, address } of cluster?.nodes ?? []) add(name, address, gossipPort, "alive");
  const known = [...(members ?? [])].filter(({ status }) => status !== "left");
  const liveEndpoints = new Set(known.flatMap(({ status, address }) => (status === "alive" ? address : [])));
  for (const member of known) {
    const { host, port } = parseEndpoint(member.address);
    const isDead = member.status === "unreachable";
    // A reinstalled host answers at the address of its previous node.
    const isGone = isRemoved(member) || (isDead && liveEndpoints.has(member.address));
    add(member.id, tryParseIp(host), port, isGone ? "removed" : isDead ? "dead" : "alive");
  }
  return peers;
}

export function onlyIpv4(ip: Ip | undefined): Ip | undefined {
  return ip?.family === 4 ? ip : undefined;
}
