import type { Prefix } from "../../lib/address.ts";
import type { Kernel, Link } from "../kernel.ts";
import { isPeerInNetns } from "../links/netns.ts";

/** The end of a veth pair that is in another namespace. */
export interface PeerInterface {
  /** The end in the caller's namespace. */
  readonly port: Link;
  readonly link: Link;
  /** Global addresses only. */
  readonly addresses: readonly Prefix[];
}

/** Returns the peers of `ports`, which are keyed by interface index, that are in the namespace at `path`. */
export function readPeerInterfaces(kernel: Kernel, ports: ReadonlyMap<number, Link>, path: string): PeerInterface[] {
  using own = kernel.netns();
  using netns = kernel.openNetns(path);
  if (netns === undefined || netns.id === own.id) return [];
  using other = kernel.within(netns);
  return other.links().flatMap((link) => {
    const port = link.peer === undefined ? undefined : ports.get(link.peer);
    if (port?.peer !== link.index || !other.enter(() => isPeerInNetns(link.index, own))) return [];
    const global = other.addresses(link.name).filter(({ scope }) => scope === "global");
    return { port, link, addresses: global.map(({ address }) => address) };
  });
}
