import { randomBytes } from "node:crypto";
import type { Link } from "../../../kernel/kernel.ts";
import { readPeerMac } from "../../../kernel/links/netns.ts";
import { type NeighborState, readBridgeEntry, readNeighborState } from "../../../kernel/links/state.ts";
import type { Packet } from "../../../kernel/trace/events.ts";
import { formatMac, formatPrefix, parseIp } from "../../../lib/address.ts";
import type { AttachedContainer } from "./containers.ts";
import { findNextHop } from "./routing.ts";
import {
  describeAddress,
  findGateway,
  findLink,
  findMissingGateway,
  findOwnAddress,
  listSightings,
  type Observation,
  observe,
  readFlags,
  type Scene,
  type Site,
} from "./scene.ts";

// Examines the link between the namespace that routed a packet last and its next hop.

/** One end of a link. `port` is the host's end of a container's veth pair. */
export interface LinkEnd {
  readonly site: Site;
  readonly link: Link;
  readonly port?: Link | undefined;
}

interface Segment {
  readonly scene: Scene;
  readonly packet: Packet;
  readonly sender: LinkEnd;
  readonly hop: string;
  readonly neighbor: NeighborState | undefined;
}

/** Returns the container's end of a host link. */
export function openLinkEnd(scene: Scene, isPort: (port: Link) => boolean): LinkEnd | undefined {
  const container = scene.containers.find(({ ports }) => ports.some(isPort));
  const port = container && findLink(scene.host, container.ports.find(isPort)?.index);
  const site = container && port && scene.open(container);
  const link = site && findLink(site, port?.peer);
  return site && link && { site, link, port };
}

/** `entry` is the port through which a bridged packet entered, if the host translated it and resolves the next hop. */
export function inspectSegment(scene: Scene, packet: Packet, sender: LinkEnd, entry = sender.port): Observation[] {
  const { site, link, port } = sender;
  const hop = link.loopback ? undefined : findNextHop(scene, site, packet, link.name);
  if (hop === undefined) return [];
  const neighbor = site.kernel.enter(() => readNeighborState(link.index, parseIp(hop)));
  const segment = { scene, packet, sender, hop, neighbor };
  const bridge = site === scene.host ? link : findLink(scene.host, port?.master);
  const fault = findPortFault(segment, port);
  if (fault !== undefined) return [fault];
  if (bridge?.kind !== "bridge") return inspectResolution(segment);
  const owners = scene.containers.filter(({ addresses }) => addresses.includes(hop));
  const isOnBridge = (each: Link) => each.master === bridge.index || each.master === undefined;
  const [owner, rival] = owners.filter(({ ports }) => ports.some(isOnBridge));
  if (owner !== undefined && rival !== undefined) return describeDuplicateAddress(segment, owner, rival);
  const receiver =
    owner === undefined
      ? findOwnAddress(scene.host, hop) && { site: scene.host, link: bridge }
      : openLinkEnd(scene, (each) => owner.ports.includes(each) && isOnBridge(each));
  if (receiver === undefined) return inspectMissingOwner(segment, bridge);
  if (receiver.site !== sender.site && receiver.site !== scene.host && hasArrived(receiver.site, packet)) return [];
  const found =
    findLinkFault(segment, receiver) ??
    findPortFault(segment, receiver.port) ??
    findPairFault(segment, bridge, entry, receiver.port) ??
    (neighbor?.mac === undefined
      ? findResolutionFault(segment, receiver)
      : findAddressingFault(segment, bridge, receiver));
  return found === undefined ? inspectResolution(segment, receiver) : [found];
}

function hasArrived(site: Site, { direction }: Packet): boolean {
  return listSightings(site, direction).some(({ hook }) => hook === "prerouting");
}

function findLinkFault({ scene, packet, hop }: Segment, { site, link }: LinkEnd): Observation | undefined {
  if (!link.up)
    return observe(site, packet, "link-down", { device: link.name, gateway: findMissingGateway(scene, site, hop) });
  // A veth pair accepts a VLAN tag in addition to the MTU. A length above the sender's MTU is an offloaded batch.
  const { bytes = 0 } = packet;
  return bytes > link.mtu + 4 && site !== scene.host ? describeSmallMtu(scene, packet, site, link) : undefined;
}

function describeSmallMtu(scene: Scene, packet: Packet, site: Site, link: Link): Observation | undefined {
  const mtu = findGateway(scene.host, packet.destination)?.bridge.mtu ?? 0;
  return link.mtu < mtu ? observe(site, packet, "small-mtu", { device: link.name, value: String(mtu) }) : undefined;
}

function findPortFault({ scene, packet, hop }: Segment, port: Link | undefined): Observation | undefined {
  if (port === undefined) return undefined;
  const [{ host }, device] = [scene, port.name];
  if (port.master === undefined)
    return observe(host, packet, "port-detached", { device, value: findGateway(host, hop)?.bridge.name });
  const down = [port, host.kernel.linkAt(port.master)].find((link) => link?.up === false);
  if (down !== undefined) return observe(host, packet, "link-down", { device: down.name });
  return port.bridgePort?.forwarding === false ? observe(host, packet, "port-blocked", { device }) : undefined;
}

/** An absent port stands for the bridge itself. */
function findPairFault(
  { scene: { host }, packet }: Segment,
  bridge: Link,
  from?: Link,
  to?: Link,
): Observation | undefined {
  if (from !== undefined && from.index === to?.index)
    return from.bridgePort?.hairpin === false ? observe(host, packet, "hairpin-off", { device: from.name }) : undefined;
  if (from?.bridgePort?.isolated && to?.bridgePort?.isolated)
    return observe(host, packet, "port-isolated", { device: to.name, value: from.name });
  if (!bridge.bridge?.vlanFiltering) return undefined;
  const [source = [], target = []] = [from, to].map((port) => host.kernel.vlans((port ?? bridge).name));
  const vlan = source.find(({ pvid }) => pvid)?.vid;
  if (target.some(({ vid, untagged }) => vid === vlan && untagged)) return undefined;
  // The container's port is at fault unless both ends are containers.
  const [port, other] = to === undefined || (vlan === undefined && from !== undefined) ? [from, target] : [to, source];
  return observe(host, packet, "vlan-mismatch", {
    device: port?.name,
    value: other.find(({ pvid }) => pvid)?.vid.toString(),
  });
}

/** Examines a next hop that exists and is connected, but has no neighbor entry. */
function findResolutionFault(
  { scene, packet, hop, neighbor }: Segment,
  { site, link, port }: LinkEnd,
): Observation | undefined {
  if (neighbor === undefined) return undefined;
  const [device, isIpv6] = [link.name, hop.includes(":")];
  if (readFlags(site, link)?.isArpOff) return observe(site, packet, "arp-off", { device });
  const option = isIpv6 ? "mcast_flood" : "bcast_flood";
  if (port !== undefined && readFlags(scene.host, port)?.floodingOff.includes(option))
    return observe(scene.host, packet, "flooding-off", { device: port.name, value: option });
  const own = findOwnAddress(site, hop);
  if (own?.dadFailed) return observe(site, packet, "dad-failed", { device, value: formatPrefix(own.address) });
  const mode = Math.max(
    ...["all", device].map((each) => Number(site.kernel.sysctl(`net/ipv4/conf/${each}/arp_ignore`))),
  );
  const isIgnored =
    mode === 8 || ((mode === 1 || mode === 2) && own?.dev !== device) || (mode === 2 && own?.address.length === 32);
  return isIgnored && !isIpv6 ? observe(site, packet, "arp-ignore", { device, value: String(mode) }) : undefined;
}

/** Examines a resolved next hop that the frame did not reach. */
function findAddressingFault(segment: Segment, bridge: Link, { link, port }: LinkEnd): Observation | undefined {
  const { scene, packet, sender, hop, neighbor } = segment;
  const { host } = scene;
  if (neighbor?.mac !== link.mac) {
    const details = { device: sender.link.name, address: hop, value: link.mac };
    return observe(sender.site, { ...packet, destinationMac: neighbor?.mac }, "wrong-mac", details);
  }
  if (port === undefined) return undefined;
  const entry = host.kernel.enter(() => readBridgeEntry(bridge.index, link.mac));
  const twin = openLinkEnd(scene, (each) => each.index !== port.index && hasPeerMac(host, bridge, each, link.mac));
  if (twin !== undefined) {
    const fresh = formatMac(Uint8Array.of(2, ...randomBytes(5)));
    const details = { device: twin.link.name, value: fresh, ports: [port.name, bridge.name] };
    return observe(twin.site, { ...packet, destinationMac: link.mac }, "duplicate-mac", details);
  }
  if (entry !== undefined && entry !== port.index) {
    const details = { device: port.name, value: host.kernel.linkAt(entry)?.name };
    return observe(host, { ...packet, destinationMac: link.mac }, "wrong-port", details);
  }
  const isUnknown = entry === undefined && readFlags(host, port)?.floodingOff.includes("flood");
  return isUnknown ? observe(host, packet, "flooding-off", { device: port.name, value: "flood" }) : undefined;
}

function hasPeerMac({ kernel }: Site, bridge: Link, port: Link, mac: string): boolean {
  return port.master === bridge.index && kernel.enter(() => readPeerMac(port.index)) === mac;
}

function inspectResolution({ packet, sender, hop, neighbor }: Segment, receiver?: LinkEnd): Observation[] {
  const { site, link } = sender;
  const details = { device: link.name, address: hop };
  if (!link.running && link.kind !== "bridge") return [observe(site, packet, "no-carrier", details)];
  if (readFlags(site, link)?.isArpOff && (link.kind === "veth" || link.kind === "bridge") && neighbor?.mac === link.mac)
    return [observe(site, packet, "arp-off", details)];
  if (neighbor === undefined) return [];
  const ports = [sender.port, receiver?.port].flatMap((port) => port?.name ?? []);
  if (neighbor.mac === undefined) return [observe(site, packet, "no-neighbor", { ...details, ports })];
  const isSuspect = neighbor.isStatic && receiver === undefined && link.vxlan === undefined;
  return isSuspect ? [observe(site, packet, "static-neighbor", { ...details, value: neighbor.mac })] : [];
}

function describeDuplicateAddress({ scene, packet, hop }: Segment, ...owners: AttachedContainer[]): Observation[] {
  const isRegistered = (container: AttachedContainer) =>
    container.addresses.every((address) => scene.listWorkloadAddresses(hop).includes(address));
  // The CNI plugin labels its ports, so a namespace without a label is more likely to be a leftover.
  const isLabeled = ({ ports }: AttachedContainer) => ports.some(({ alias }) => Boolean(alias));
  // A container that has further addresses is more likely to have taken another container's address.
  const [suspect, other] = owners.sort(
    (a, b) =>
      Number(isRegistered(a)) - Number(isRegistered(b)) ||
      Number(isLabeled(a)) - Number(isLabeled(b)) ||
      b.addresses.length - a.addresses.length,
  );
  const site = suspect && scene.open(suspect);
  const own = site && findOwnAddress(site, hop);
  if (site === undefined || own === undefined) return [];
  const ports = [suspect, other].flatMap((container) => container?.ports[0]?.name ?? []);
  return [observe(site, packet, "duplicate-address", { ...describeAddress(own), ports })];
}

/** Identifies the container that has lost the address by its workload's other addresses, or by the neighbor entry. */
function inspectMissingOwner(segment: Segment, bridge: Link): Observation[] {
  const { scene, packet, hop, neighbor } = segment;
  const { host, containers } = scene;
  const siblings = scene.listWorkloadAddresses(hop);
  const relative = containers.find(({ addresses }) => addresses.some((address) => siblings.includes(address)));
  const former = openLinkEnd(scene, (port) =>
    relative === undefined
      ? neighbor?.mac !== undefined && hasPeerMac(host, bridge, port, neighbor.mac)
      : port.master === bridge.index && relative.ports.includes(port),
  );
  if (former === undefined) {
    const known = new Set(containers.flatMap(({ ports }) => ports.map(({ index }) => index)));
    const isClosed = host.kernel.links().every(({ master, index }) => master !== bridge.index || known.has(index));
    if (!isClosed || neighbor?.mac === bridge.mac) return inspectResolution(segment);
    return [observe(host, packet, "no-owner", { device: bridge.name, address: hop })];
  }
  const { site, link } = former;
  const length = findGateway(host, hop)?.gateway.length;
  const isAccepted = listSightings(site, packet.direction).some(
    (each) => each.hook === "input" || each.hook === "forward",
  );
  if (length === undefined || isAccepted || findOwnAddress(site, hop) !== undefined) return [];
  const isDisabled = hop.includes(":") && site.kernel.sysctl(`net/ipv6/conf/${link.name}/disable_ipv6`) === "1";
  const details = {
    device: link.name,
    address: hop,
    value: `${hop}/${length}`,
    gateway: findMissingGateway(scene, site, hop),
  };
  return [observe(site, packet, isDisabled ? "ipv6-disabled" : "address-missing", details)];
}
