import type { EncryptedRouting, EncryptionSetup } from "../../cluster/networks/applied.ts";
import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import type { Link, Route } from "../../kernel/kernel.ts";
import { prefixKey } from "../../kernel/object-keys.ts";
import { MAIN_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { hostPrefix, networkPrefix, type Prefix } from "../../lib/address.ts";
import { isWireguardLink, WIREGUARD_DEVICE } from "./model.ts";

/** Drops the probe results if they are those of an earlier device. */
export function matchRoutingToLinks(routing: EncryptedRouting, links: readonly Link[]): EncryptionSetup {
  const link = links.find((each) => each.name === WIREGUARD_DEVICE && each.up && isWireguardLink(each));
  const isProbed = link !== undefined && link.index === routing.linkIndex;
  return { ...routing, hasDevice: link !== undefined, peers: isProbed ? routing.peers : new Set() };
}

/** Returns the nodes whose tunnel address has a route through WireGuard. */
export function findEncryptedPeers({ nodes }: Cluster, routes: readonly Route[]): Set<string> {
  const hosts = routes.filter(({ dev, dst }) => dev === WIREGUARD_DEVICE && dst.ip.family === 4 && dst.length === 32);
  const routed = new Set(hosts.map(({ dst }) => dst.ip.value));
  return new Set(nodes.flatMap(({ name, vtep }) => (routed.has(vtep.ip.ip.value) ? name : [])));
}

/** Returns the nodes whose own address has a route through WireGuard in the main table. */
export function findHiddenPeers(nodes: readonly ClusterNode[], routes: readonly Route[]): ClusterNode[] {
  const own = routes.filter(({ dev, table = MAIN_TABLE }) => dev === WIREGUARD_DEVICE && table === MAIN_TABLE);
  const routed = new Set(own.map(({ dst }) => prefixKey(dst)));
  return nodes.filter(({ address }) => routed.has(prefixKey(hostPrefix(address))));
}

/** Reconstructs the agent's choice of tunnels from the kernel. `mode` is the node's saved mode. */
export function inferEncryption(
  cluster: Cluster,
  mode: EncryptedRouting["mode"],
  { links, routes }: { readonly links: readonly Link[]; readonly routes: readonly Route[] },
): EncryptionSetup | undefined {
  const link = links.find(({ name }) => name === WIREGUARD_DEVICE);
  if (mode === "off" && link === undefined) return undefined;
  const peers = findEncryptedPeers(cluster, routes);
  const hidden = findHiddenPeers(cluster.nodes, routes).map(({ name }) => name);
  const routing = { mode, port: undefined, linkIndex: link?.index, peers, revoked: new Set<string>() };
  return matchRoutingToLinks({ ...routing, ...(hidden.length > 0 && { hidden }) }, links);
}

/** Returns true if traffic to the node must go through WireGuard. */
export function isEncryptedPeer(encryption: EncryptedRouting | undefined, node: string): boolean {
  return encryption !== undefined && (encryption.mode === "required" || encryption.peers.has(node));
}

/** Returns the node's tunnel addresses as host prefixes. */
export function listTunnelAddresses({ vtep: { ip, ip6 } }: ClusterNode, v6 = true): Prefix[] {
  return [ip, ...(v6 && ip6 !== undefined ? [ip6] : [])].map((address) => hostPrefix(address.ip));
}

/** Returns the peer's own addresses that host processes reach through the tunnel device `dev`. */
export function listHostRoutes(
  peer: ClusterNode,
  dev: string,
  encryption: EncryptedRouting | undefined,
  v6: boolean,
): Prefix[] {
  if (encryption === undefined) return [];
  const isHidden = dev === WIREGUARD_DEVICE && !peer.hasLeft && encryption.hidden?.includes(peer.name) === true;
  return [...listTunnelAddresses(peer, v6), ...(isHidden ? [hostPrefix(peer.address)] : [])];
}

/** Returns the node's underlay addresses as host prefixes. */
export function listUnderlayAddresses({ address, address6, otherAddresses = [] }: ClusterNode, v6 = true): Prefix[] {
  const advertised = address.family === 4 && address6 !== undefined ? [address, address6] : [address];
  return [...advertised, ...otherAddresses].filter(({ family }) => v6 || family === 4).map(hostPrefix);
}

/** Returns the peer's underlay addresses that containers reach through the tunnel. */
export function listTunneledAddresses(peer: ClusterNode, v6 = true): Prefix[] {
  return peer.hasLeft ? [] : listUnderlayAddresses(peer, v6);
}

/** Returns the ranges from which all nodes have their tunnel addresses. */
export function listTunnelRanges({ vtep: { ip, ip6 } }: ClusterNode, v6 = true): Prefix[] {
  return [ip, ...(v6 && ip6 !== undefined ? [ip6] : [])].map(networkPrefix);
}
