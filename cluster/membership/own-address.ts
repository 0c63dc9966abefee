import type { Kernel, LinkAddress } from "../../kernel/kernel.ts";
import { contains, equalIp, formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { NetError } from "../../lib/error.ts";

/** This node's underlay addresses. */
export interface OwnAddresses {
  /** IPv4, unless the underlay is IPv6-only. */
  readonly address: Ip;
  readonly address6: Ip | undefined;
}

/** Alias prefix of the links that dcos-net creates. Their addresses are never underlay addresses. */
const OWN_ALIAS = "dcos-net";
/** The DC/OS links for DNS and virtual IPs, which have no alias. */
const DCOS_LINKS: ReadonlySet<string> = new Set(["spartan", "minuteman"]);

/**
 * Destinations for looking up the default route's source address. They are in the documentation ranges (RFC 5737, RFC
 * 3849), so no host uses them.
 */
const DEFAULT_ROUTE_TARGET = { 4: "192.0.2.1", 6: "2001:db8::1" } as const;

/** Link kinds that attach containers and virtual machines to a bridge. */
const GUEST_LINK_KINDS: ReadonlySet<string | undefined> = new Set(["veth", "tun"]);

/** Returns the source address of the route to a destination, or undefined if there is no route. */
export type SourceLookup = (destination: string) => Promise<string | undefined>;

/** Criteria for selecting the node's address. */
export interface AddressCriteria {
  /** The configured address. If empty, the address is detected. */
  readonly advertise: string;
  /** Peer addresses in order of preference. Detection uses the source address of the route to a peer. */
  readonly peerAddresses: readonly string[];
}

/**
 * Selects the advertised address. In order of preference, this is the configured address, the source address of the
 * route to a peer, or the host's only address. An IPv4 address is paired with the first global IPv6 address on the same
 * link. Throws a NetError `invalid` if no address qualifies or the host lacks the configured address.
 */
export async function selectOwnAddresses(
  kernel: Kernel,
  { advertise, peerAddresses }: AddressCriteria,
  lookup: SourceLookup = lookUpSourceAddress,
): Promise<OwnAddresses> {
  const present = usableAddresses(kernel);
  const own = findAddress(
    present,
    advertise === "" ? await detectAddress(kernel, present, peerAddresses, lookup) : advertise,
  );
  if (own === undefined) throw unusableAddressError(advertise, present);
  const { dev, address } = own;
  if (address.ip.family === 6) return { address: address.ip, address6: undefined };
  return {
    address: address.ip,
    address6: present.find((other) => other.dev === dev && other.address.ip.family === 6)?.address.ip,
  };
}

/**
 * Selects the address at startup. If no route to a peer determines the address, as after a boot without carrier, the
 * node keeps its previous address. The agent can then serve local containers until the network returns.
 */
export async function selectStartupAddresses(
  kernel: Kernel,
  criteria: AddressCriteria,
  previous: Ip | undefined,
  lookup: SourceLookup = lookUpSourceAddress,
): Promise<OwnAddresses> {
  const { advertise, peerAddresses } = criteria;
  const present = usableAddresses(kernel);
  const configured = tryParseIp(advertise);
  const keepsPrevious =
    previous !== undefined &&
    (advertise === ""
      ? (await findSourceAddress(peerAddresses, present, lookup)) === undefined
      : configured !== undefined && equalIp(configured, previous));
  if (!keepsPrevious) return selectOwnAddresses(kernel, criteria, lookup);
  const text = formatIp(previous);
  if (findAddress(present, text) !== undefined)
    return selectOwnAddresses(kernel, { advertise: text, peerAddresses }, lookup);
  // A node without peers needs no route, so detect its address again. The node may be a clone, which must not start
  // with the original's address.
  const detected =
    advertise === "" && peerAddresses.length === 0 ? await detectAddress(kernel, present, peerAddresses, lookup) : "";
  if (detected === "") return { address: previous, address6: undefined };
  return selectOwnAddresses(kernel, { advertise: detected, peerAddresses }, lookup);
}

/**
 * Detects the node's address. IPv6 is selected only if all peers use IPv6 and no IPv4 address is suitable. This
 * prevents a brief loss of IPv4 from moving the tunnel to an address family that the peers do not use.
 * Other hosts cannot reach a bridge such as docker0. If no route determines the address, a bridge therefore qualifies
 * only if it has an uplink port and no other link has an address.
 */
async function detectAddress(
  kernel: Kernel,
  present: readonly LinkAddress[],
  peerAddresses: readonly string[],
  lookup: SourceLookup,
): Promise<string> {
  const isNonBridge = ({ dev }: LinkAddress): boolean => kernel.link(dev)?.kind !== "bridge";
  const v4 = present.filter(({ address }) => address.ip.family === 4);
  const v6 = present.filter(({ address }) => address.ip.family === 6);
  const isOverIpv6 =
    peerAddresses.length > 0 &&
    peerAddresses.every((other) => tryParseIp(other)?.family === 6) &&
    !v4.some(isNonBridge);
  const [family, candidates] = isOverIpv6 ? ([6, v6] as const) : ([4, v4] as const);
  const source = await findSourceAddress([...peerAddresses, DEFAULT_ROUTE_TARGET[family]], candidates, lookup);
  if (source !== undefined) return source;
  const nonBridgeAddresses = candidates.filter(isNonBridge);
  const [first, ...others] =
    nonBridgeAddresses.length > 0 ? nonBridgeAddresses : candidates.filter(({ dev }) => hasUplinkPort(kernel, dev));
  return first === undefined || others.length > 0 ? "" : formatIp(first.address.ip);
}

/** Returns true for a bridge that connects only local containers or virtual machines, such as docker0 or virbr0. */
export function isGuestBridge(kernel: Kernel, link: string): boolean {
  if (kernel.link(link)?.kind !== "bridge" || hasUplinkPort(kernel, link)) return false;
  // If the host itself is a container, its uplink port is a veth too.
  const routes = [...kernel.routes({ family: 4 }), ...kernel.routes({ family: 6 })];
  return !routes.some(({ dst, dev }) => dev === link && dst.length === 0);
}

function hasUplinkPort(kernel: Kernel, bridge: string): boolean {
  const index = kernel.link(bridge)?.index;
  return kernel
    .links()
    .some(({ master, kind }) => master !== undefined && master === index && !GUEST_LINK_KINDS.has(kind));
}

/** Returns true if the address is in the subnet of one of these addresses. */
export function isOnLink(present: readonly LinkAddress[], ip: Ip): boolean {
  return present.some(({ address }) => contains(address, ip));
}

/** Lists the global addresses on links that dcos-net does not manage. */
export function usableAddresses(kernel: Kernel): LinkAddress[] {
  const managedLinks = new Set(
    kernel.links().flatMap(({ name, alias }) => (alias?.startsWith(OWN_ALIAS) || DCOS_LINKS.has(name) ? name : [])),
  );
  return kernel.addresses().filter(({ dev, scope, tentative, dadFailed }) => {
    return scope === "global" && dev !== "lo" && !managedLinks.has(dev) && !tentative && !dadFailed;
  });
}

/**
 * Returns a function that lists the addresses at which other hosts may reach this host, and from which it may send to
 * them. It takes all addresses of the host, and returns the same sorted list until they change.
 */
export function createHostAddressLister(kernel: Kernel): (all: readonly LinkAddress[]) => readonly string[] {
  const list = memoLast((_key: string) => listHostAddresses(kernel));
  const describe = ({ scope, dev, address, tentative }: LinkAddress) =>
    scope === "global" ? `${dev} ${address.ip.value} ${tentative}` : [];
  return (all) => list(all.flatMap(describe).join());
}

function listHostAddresses(kernel: Kernel): string[] {
  // A host that gets its routes from a routing daemon often has its address on the loopback interface.
  const onLoopback = kernel.addresses("lo").filter(({ scope }) => scope === "global");
  const usable = [...usableAddresses(kernel), ...onLoopback].filter(({ dev }) => !isGuestBridge(kernel, dev));
  return [...new Set(usable.map(({ address }) => formatIp(address.ip)))].sort();
}

function findAddress(present: readonly LinkAddress[], text: string): LinkAddress | undefined {
  const ip = tryParseIp(text);
  return ip && present.find(({ address }) => equalIp(address.ip, ip));
}

/** Looks up the route to each destination in `peerAddresses`. Returns the first source address that is in `present`. */
export async function findSourceAddress(
  peerAddresses: readonly string[],
  present: readonly LinkAddress[],
  lookup: SourceLookup = lookUpSourceAddress,
): Promise<string | undefined> {
  for (const destination of peerAddresses) {
    const source = await lookup(destination);
    if (source !== undefined && findAddress(present, source) !== undefined) return source;
  }
  return undefined;
}

/** Returns the source address of a route. Connecting a UDP socket sends nothing. */
export async function lookUpSourceAddress(destination: string): Promise<string | undefined> {
  try {
    const socket = await Bun.udpSocket({ connect: { hostname: destination, port: 9 } });
    const { address } = socket.address;
    socket.close();
    return address;
  } catch {
    // No route to the destination.
    return undefined;
  }
}

function explainUnusableAddress(text: string, ipv4Addresses: readonly string[]): string {
  const choices = ipv4Addresses.join(", ");
  if (text === "") {
    return choices === ""
      ? "this host has no IPv4 address that other nodes can use"
      : `neither a route to another node nor a default route determines which address to use (this host has ${choices})`;
  }
  const cause =
    tryParseIp(text) === undefined ? "the value is not an IP address" : "no usable interface has that address";
  return `${cause} (this host has ${choices || "no IPv4 address"})`;
}

function unusableAddressError(text: string, present: readonly LinkAddress[]): NetError {
  const names = present.flatMap(({ address, dev }) =>
    address.ip.family === 4 ? `${formatIp(address.ip)} (${dev})` : [],
  );
  return new NetError("invalid", {
    tried: text === "" ? "find the address of this node" : `use ${text.slice(0, 60)} as the address of this node`,
    reason: explainUnusableAddress(text, names),
    ...((text === "" || tryParseIp(text) !== undefined) && { errno: "EADDRNOTAVAIL" }),
    remedy: "set advertise_address to the IPv4 or IPv6 address at which the other nodes can reach this node",
  });
}
