import type { Kernel, Mac, Operation } from "../../../kernel/kernel.ts";
import type { ScratchNamespaces } from "../../../kernel/netns/scratch.ts";
import { type Family, type Ip, parseIp, parsePrefix } from "../../../lib/address.ts";
import type { Datapath, LinkRole } from "./datapath.ts";

/** One end of a link. The last byte of its MAC address and of its IP addresses is `host`. */
interface LinkEnd {
  readonly dev: string;
  readonly subnet: number;
  readonly host: number;
}

/** The host's links are named after their roles. */
export const ENDPOINTS = {
  container: { dev: "eth0", subnet: 1, host: 2 },
  gateway: { dev: "container", subnet: 1, host: 1 },
  tunnel: { dev: "tunnel", subnet: 2, host: 1 },
  peer: { dev: "tunnel", subnet: 2, host: 2 },
  uplink: { dev: "uplink", subnet: 3, host: 1 },
  peerUplink: { dev: "eth0", subnet: 3, host: 2 },
} as const satisfies Record<string, LinkEnd>;

const ROLES: readonly LinkRole[] = ["tunnel", "container", "uplink"];
const RANGES = ["198.18.0.0/22", "2001:db8::/46"].map(parsePrefix);
export const TUNNEL = { kind: "vxlan", name: "tunnel", vni: 0x123456, port: 4790, learning: false, mtu: 1450 } as const;

export function addressOf({ subnet, host }: LinkEnd, family: Family): Ip {
  return parseIp(family === 4 ? `198.18.${subnet}.${host}` : `2001:db8:${subnet}::${host}`);
}

export function macOf({ subnet, host }: LinkEnd): Mac {
  return `02:00:00:00:0${subnet}:0${host}`;
}

/** A container, a host that routes it into a VXLAN tunnel, and a peer that ends the tunnel without the cache. */
export class TunnelNetwork {
  readonly container: Kernel;
  readonly host: Kernel;
  readonly peer: Kernel;
  readonly families: readonly Family[];

  constructor(scratch: ScratchNamespaces) {
    const [container, host, peer] = [scratch.namespace(), scratch.namespace(), scratch.namespace()];
    this.container = container.kernel;
    this.host = host.kernel;
    this.peer = peer.kernel;
    this.families = this.host.sysctl("net/ipv6/conf/default/disable_ipv6") === "0" ? [4, 6] : [4];
    this.host.setSysctl("net/ipv4/ip_forward", "1");
    if (this.families.includes(6)) this.host.setSysctl("net/ipv6/conf/all/forwarding", "1");

    const { gateway, tunnel, uplink, peerUplink } = ENDPOINTS;
    const containerEnd = { name: "eth0", netns: container.netns, mtu: TUNNEL.mtu };
    this.host.apply([
      { do: "link.add", link: { kind: "veth", name: gateway.dev, mtu: TUNNEL.mtu, peer: containerEnd } },
      { do: "link.add", link: { kind: "veth", name: uplink.dev, peer: { name: "eth0", netns: peer.netns } } },
      ...this.#connect(gateway, ENDPOINTS.container),
      ...this.#connect(uplink, peerUplink),
      ...this.#addTunnel(tunnel, ENDPOINTS.peer, peerUplink),
    ]);
    this.container.apply([...this.#connect(ENDPOINTS.container, gateway), ...this.#routeThrough(gateway)]);
    this.peer.apply([
      ...this.#connect(peerUplink, uplink),
      ...this.#addTunnel(ENDPOINTS.peer, tunnel, uplink),
      ...this.#routeThrough(tunnel),
    ]);
  }

  indexOf(role: LinkRole): number {
    return this.host.link(role)?.index ?? 0;
  }

  /** Attaches the programs to the host's links. */
  attach(datapath: Datapath): void {
    for (const role of ROLES) {
      if (!datapath.attach(this.indexOf(role), role)) throw new Error(`a new ${role} link is unsuitable`);
    }
  }

  /** Makes the container and the peer one network. The container's link is its own bridge. */
  openShortcut(datapath: Datapath, routeMs: number): void {
    const [container, tunnel] = [this.indexOf("container"), this.indexOf("tunnel")];
    datapath.insertPeer(macOf(ENDPOINTS.peer));
    datapath.shortcut.setLink(container, { bridge: container, mac: macOf(ENDPOINTS.gateway), ranges: RANGES });
    datapath.shortcut.setLink(tunnel, { bridge: tunnel, mac: macOf(ENDPOINTS.tunnel) });
    datapath.shortcut.setTerms({ routeMs, ruleset: this.host.nftables.generation() });
  }

  #addTunnel(own: LinkEnd, other: LinkEnd, remote: LinkEnd): Operation[] {
    return [
      { do: "link.add", link: TUNNEL },
      ...this.#connect(own, other),
      { do: "fdb.add", entry: { dev: own.dev, mac: macOf(other), remote: addressOf(remote, 4) } },
    ];
  }

  /** Static neighbors avoid the wait for duplicate address detection. */
  #connect(own: LinkEnd, other: LinkEnd): Operation[] {
    const { dev } = own;
    return [
      { do: "link.set", dev, set: { mac: macOf(own), up: true } },
      ...this.families.flatMap((family): Operation[] => {
        const address = { ip: addressOf(own, family), length: family === 4 ? 24 : 64 };
        const neighbor = { dev, ip: addressOf(other, family), mac: macOf(other), permanent: true };
        return [
          { do: "address.add", address: { dev, address, noDad: family === 6 } },
          { do: "neighbor.add", neighbor },
        ];
      }),
    ];
  }

  #routeThrough(gateway: LinkEnd): Operation[] {
    return this.families.map((family) => ({
      do: "route.add",
      route: { dst: { ip: { family, value: 0n }, length: 0 }, gateway: addressOf(gateway, family) },
    }));
  }
}
