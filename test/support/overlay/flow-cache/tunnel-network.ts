import { constants, openSync } from "node:fs";
import type { Kernel, Mac, Operation } from "../../../../kernel/kernel.ts";
import type { ScratchNamespaces } from "../../../../kernel/netns/scratch.ts";
import { systemCall } from "../../../../kernel/system/ffi.ts";
import { FAMILIES, type Family, type Ip, parseIp, parsePrefix } from "../../../../lib/address.ts";
import { RawSocket } from "../../traffic/raw-socket.ts";
import { retrySync } from "../../wait.ts";

/** One end of a link. The last byte of its MAC address and of its IP addresses is `host`. */
interface LinkEnd {
  readonly dev: string;
  readonly subnet: number;
  readonly host: number;
}

export const ENDPOINTS = {
  container: { dev: "eth0", subnet: 1, host: 2 },
  /** A second container on the bridge. It has only a link, which lies in the first container's namespace. */
  neighbor: { dev: "eth1", subnet: 1, host: 3 },
  gateway: { dev: "gateway", subnet: 1, host: 1 },
  tunnel: { dev: "tunnel", subnet: 2, host: 1 },
  peer: { dev: "tunnel", subnet: 2, host: 2 },
  uplink: { dev: "uplink", subnet: 3, host: 1 },
  peerUplink: { dev: "eth0", subnet: 3, host: 2 },
} as const satisfies Record<string, LinkEnd>;

/** The ports of the host's bridge are named after their containers. */
export const PORTS = ["container", "neighbor"] as const;
export type HostLink = (typeof PORTS)[number] | "gateway" | "tunnel" | "uplink";

/** A tun device stands in for WireGuard, because both carry raw IP packets. */
export type TunnelKind = "vxlan" | "wireguard";

export const RANGES = { 4: parsePrefix("198.18.0.0/22"), 6: parsePrefix("2001:db8::/46") } as const;
export const TUNNEL = { kind: "vxlan", name: "tunnel", vni: 0x123456, port: 4790, learning: false, mtu: 1450 } as const;

const TUNSETIFF = 0x4004_54ca;
/** IFF_TUN and IFF_NO_PI. */
const TUN_FLAGS = 0x1001;

export function addressOf({ subnet, host }: LinkEnd, family: Family): Ip {
  return parseIp(family === 4 ? `198.18.${subnet}.${host}` : `2001:db8:${subnet}::${host}`);
}

export function macOf({ subnet, host }: LinkEnd): Mac {
  return `02:00:00:00:0${subnet}:0${host}`;
}

/** A container, a host that routes it into a tunnel, and a peer that ends a VXLAN tunnel without the cache. */
export class TunnelNetwork {
  readonly container: Kernel;
  readonly host: Kernel;
  readonly peer: Kernel;
  /** The far end of a raw tunnel, which the caller must close. */
  readonly rawEnd: RawSocket | undefined;

  constructor(scratch: ScratchNamespaces, kind: TunnelKind) {
    const [container, host, peer] = [scratch.namespace(), scratch.namespace(), scratch.namespace()];
    this.container = container.kernel;
    this.host = host.kernel;
    this.peer = peer.kernel;
    this.host.setSysctl("net/ipv4/ip_forward", "1");
    this.host.setSysctl("net/ipv6/conf/all/forwarding", "1");
    for (const path of ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"])
      if (this.host.sysctl(path) !== undefined) this.host.setSysctl(path, "0");
    this.rawEnd = kind === "vxlan" ? undefined : this.host.enter(openTun);

    const { gateway, neighbor, tunnel, uplink, peerUplink } = ENDPOINTS;
    const { mtu } = TUNNEL;
    this.host.apply([
      { do: "link.add", link: { kind: "bridge", name: gateway.dev } },
      ...PORTS.flatMap((name): Operation[] => [
        {
          do: "link.add",
          link: { kind: "veth", name, mtu, peer: { name: ENDPOINTS[name].dev, netns: container.netns, mtu } },
        },
        { do: "link.set", dev: name, set: { master: gateway.dev, up: true } },
      ]),
      { do: "link.add", link: { kind: "veth", name: uplink.dev, peer: { name: "eth0", netns: peer.netns } } },
      ...connect(gateway, ENDPOINTS.container),
      ...connect(uplink, peerUplink),
      ...(kind === "vxlan"
        ? addVxlan(tunnel, ENDPOINTS.peer, peerUplink)
        : [{ do: "link.set", dev: tunnel.dev, set: { mtu, up: true } } as const, ...addAddresses(tunnel)]),
    ]);
    this.container.apply([
      { do: "link.set", dev: neighbor.dev, set: { mac: macOf(neighbor), up: true } },
      ...connect(ENDPOINTS.container, gateway),
      ...routeThrough(gateway),
    ]);
    this.peer.apply([
      ...connect(peerUplink, uplink),
      ...addVxlan(ENDPOINTS.peer, tunnel, uplink),
      ...routeThrough(tunnel),
    ]);
    retrySync(() => {
      const forwards = PORTS.every((name) => this.host.link(name)?.bridgePort?.forwarding);
      if (!forwards || !this.host.link(gateway.dev)?.bridge?.active) throw new Error("the bridge does not forward");
    });
  }

  idOf(name: HostLink): { readonly index: number; readonly name: string } {
    return { index: this.indexOf(name), name };
  }

  indexOf(name: HostLink): number {
    return this.host.link(name)?.index ?? 0;
  }
}

function openTun(): RawSocket {
  const descriptor = openSync("/dev/net/tun", constants.O_RDWR | constants.O_NONBLOCK);
  const request = Buffer.alloc(40);
  request.write(TUNNEL.name);
  request.writeUInt16LE(TUN_FLAGS, 16);
  systemCall("create a tun device", "ioctl", descriptor, TUNSETIFF, request);
  return new RawSocket(descriptor);
}

function addVxlan(own: LinkEnd, other: LinkEnd, remote: LinkEnd): Operation[] {
  return [
    { do: "link.add", link: TUNNEL },
    ...connect(own, other),
    { do: "fdb.add", entry: { dev: own.dev, mac: macOf(other), remote: addressOf(remote, 4) } },
  ];
}

function addAddresses(own: LinkEnd): Operation[] {
  return FAMILIES.map((family) => {
    const address = { ip: addressOf(own, family), length: family === 4 ? 24 : 64 };
    return { do: "address.add", address: { dev: own.dev, address, noDad: family === 6 } };
  });
}

/** Static neighbors avoid the wait for duplicate address detection. */
function connect(own: LinkEnd, other: LinkEnd): Operation[] {
  const { dev } = own;
  return [
    { do: "link.set", dev, set: { mac: macOf(own), up: true } },
    ...addAddresses(own),
    ...FAMILIES.map(
      (family): Operation => ({
        do: "neighbor.add",
        neighbor: { dev, ip: addressOf(other, family), mac: macOf(other), permanent: true },
      }),
    ),
  ];
}

function routeThrough(gateway: LinkEnd): Operation[] {
  return FAMILIES.map((family) => ({
    do: "route.add",
    route: { dst: { ip: { family, value: 0n }, length: 0 }, gateway: addressOf(gateway, family) },
  }));
}
