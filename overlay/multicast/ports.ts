import { isMulticastPort } from "../../firewall/agent-ports.ts";
import type { Kernel, Link, Operation } from "../../kernel/kernel.ts";
import { equalIp } from "../../lib/address.ts";
import { OWNER_ALIAS } from "../table.ts";
import type { CarriedNetwork } from "./networks.ts";

/** A packet that arrives with this TTL has not been routed, so no container can have sent it (RFC 5082). */
export const COPY_TTL = 255;
/** The kernel copies a frame without an entry of its own to every remote of this address. */
const ALL_FRAMES = "00:00:00:00:00:00";

/** A network whose bridge exists. */
export interface WantedPort {
  readonly network: CarriedNetwork;
  readonly bridge: Link;
  readonly udpPort: number;
}

export function listWantedPorts(
  networks: readonly CarriedNetwork[],
  links: readonly Link[],
  udpPort: number,
): WantedPort[] {
  const bridges = new Map(links.flatMap((link) => (link.kind === "bridge" ? [[link.name, link]] : [])));
  return networks.flatMap((network) => {
    const bridge = bridges.get(network.bridge);
    return bridge === undefined ? [] : { network, bridge, udpPort };
  });
}

/** Lists the ports that are obsolete or differ from the wanted ones. A port has no state, so it is simply replaced. */
export function listStalePorts(wanted: readonly WantedPort[], links: readonly Link[]): Link[] {
  const byName = new Map(wanted.map((port) => [port.network.port, port]));
  return links.filter(isMulticastPort).filter(({ name, up, master, mtu, vxlan }) => {
    const port = byName.get(name);
    return !up || master !== port?.bridge.index || mtu !== port?.bridge.mtu || vxlan?.port !== port.udpPort;
  });
}

/** The port comes up last, so that {@link listStalePorts} finds an unfinished one. */
export function createPort(kernel: Kernel, { network, bridge, udpPort }: WantedPort): void {
  const { port: dev, vni, name } = network;
  const alias = `${OWNER_ALIAS} multicast ${name}`;
  const options = { vni, port: udpPort, learning: false, ttl: COPY_TTL, keepsNeighborsLocal: true };
  kernel.apply([{ do: "link.add", link: { kind: "vxlan", name: dev, alias, mtu: bridge.mtu, ...options } }]);
  // The port's own router solicitations would bypass the bridge's filter.
  const disableIpv6 = `net/ipv6/conf/${dev}/disable_ipv6`;
  if (kernel.sysctl(disableIpv6) !== undefined) kernel.setSysctl(disableIpv6, "1");
  kernel.apply([
    { do: "link.set", dev, set: { master: bridge.name } },
    { do: "port.set", dev, set: { carriesOnlyMulticast: true } },
  ]);
  kernel.apply([{ do: "link.set", dev, set: { up: true } }]);
}

export function planPeers(kernel: Pick<Kernel, "fdb">, { port: dev, peers }: CarriedNetwork): Operation[] {
  const present = kernel.fdb(dev);
  const wanted = peers.map((remote) => ({ dev, mac: ALL_FRAMES, remote }));
  const isIn = (entries: typeof present, { mac, remote }: (typeof present)[number]) =>
    entries.some((entry) => entry.mac === mac && equalIp(entry.remote, remote));
  return [
    ...wanted.flatMap((entry): Operation[] => (isIn(present, entry) ? [] : [{ do: "fdb.append", entry }])),
    ...present.flatMap((entry): Operation[] => (isIn(wanted, entry) ? [] : [{ do: "fdb.delete", entry }])),
  ];
}
