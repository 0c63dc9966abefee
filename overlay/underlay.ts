import type { ClusterNode } from "../cluster/networks/cluster.ts";
import type { Link, LinkAddress, Route } from "../kernel/kernel.ts";
import { contains, equalIp, type Ip } from "../lib/address.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import { isPhysical } from "../lib/net/physical-link.ts";

/** The underlay's MTU constraints. */
export interface Underlay {
  /** Name of the link with the node's own address. */
  readonly dev: string | undefined;
  /** Link MTU in bytes. */
  readonly linkMtu: number | undefined;
  /** The lowest path MTU to any peer in bytes, from a route's `mtu` or a node's `path_mtu`. */
  readonly pathMtu: number | undefined;
}

const selectNarrowPeers = memoWeak((peers: readonly ClusterNode[]) =>
  peers.filter(({ pathMtu }) => pathMtu !== undefined),
);

/** Finds the underlay of `self`. `routes` is the main table without the overlay's routes. */
export function findUnderlay(
  self: ClusterNode,
  peers: readonly ClusterNode[],
  kernel: HostLinks & { readonly routes: readonly Route[] },
): Underlay {
  const dev = kernel.addresses.find(({ address }) => equalIp(address.ip, self.address))?.dev;
  const linkMtu = kernel.links.find((link) => link.name === dev)?.mtu;
  const limits = [self, ...selectNarrowPeers(peers)].flatMap((node) => node.pathMtu ?? []);
  for (const route of kernel.routes) {
    if (route.mtu !== undefined && route.mtu > 0 && leadsToPeer(route, kernel.routes, peers)) limits.push(route.mtu);
  }
  return { dev, linkMtu, pathMtu: limits.reduce<number | undefined>(smaller, undefined) };
}

export interface HostLinks {
  readonly links: readonly Link[];
  readonly addresses: readonly LinkAddress[];
}

/** Returns the links that have one of the node's addresses, and the physical links that have any address. */
export function listUplinks(own: readonly Ip[], host: HostLinks): Link[] {
  const addresses = host.addresses.filter(({ scope }) => scope === "global");
  const addressed = new Set(addresses.map(({ dev }) => dev));
  const holders = addresses.flatMap(({ dev, address }) => (own.some((ip) => equalIp(ip, address.ip)) ? dev : []));
  return host.links
    .filter(({ name, loopback }) => !loopback && addressed.has(name))
    .filter((link) => holders.includes(link.name) || isPhysical(link));
}

/** Returns true if this route is the longest prefix match for any peer. Called only for the few routes with an MTU. */
function leadsToPeer({ dst }: Route, routes: readonly Route[], peers: readonly ClusterNode[]): boolean {
  const narrower = routes.filter((route) => route.dst.length > dst.length && contains(dst, route.dst.ip));
  return peers.some(({ address }) => contains(dst, address) && !narrower.some((route) => contains(route.dst, address)));
}

function smaller(a: number | undefined, b: number): number {
  return a === undefined || b < a ? b : a;
}
