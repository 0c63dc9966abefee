import {
  addressBits,
  compareIp,
  contains,
  equalIp,
  firstAddress,
  formatIp,
  formatPrefix,
  type Ip,
  lastAddress,
  type Prefix,
  parseIp,
  parsePrefix,
  tryParseIp,
} from "../../lib/address.ts";
import type { Overlay } from "./cluster.ts";
import type { Section } from "./section.ts";

// In a flat network, each node's bridge has the whole range and the same gateway, and answers ARP requests for the
// containers of other nodes. A node's subnet is only the block from which that node allocates dynamic addresses.

/** Each static address takes space in every node's assignment. Must not exceed the limit in facts/limit.ts. */
export const MAX_STATIC_ADDRESSES = 128;

export type FlatKeys = Pick<Overlay, "gateway" | "dynamic" | "static">;

/** Reads the keys of a flat network in their canonical form. */
export function readFlatKeys(section: Section): FlatKeys {
  const gateway = section.ip("gateway", 4);
  const dynamic = section.network("dynamic", 4);
  const addresses = section.ips("static", 4, MAX_STATIC_ADDRESSES) ?? [];
  return {
    ...(gateway && { gateway: formatIp(gateway) }),
    ...(dynamic && { dynamic: formatPrefix(dynamic) }),
    ...(addresses.length > 0 && { static: sortAddresses(addresses.map(formatIp)) }),
  };
}

/** Returns the addresses in their canonical form and order, without duplicates. Invalid entries come last. */
export function sortAddresses(texts: readonly string[]): string[] {
  const valid = texts.flatMap((text) => tryParseIp(text) ?? []).sort(compareIp);
  return [...new Set([...valid.map(formatIp), ...texts.filter((text) => tryParseIp(text) === undefined)])];
}

/** Returns the key of an invalid flat network, and a message that is worded to follow the key. */
export function findFlatProblem(overlay: Omit<Overlay, "name" | "enabled">): [string, string] | undefined {
  const { v4, v6, closed, gateway, dynamic, static: addresses = [] } = overlay;
  if (gateway === undefined) {
    if (dynamic === undefined && addresses.length === 0) return undefined;
    return ["gateway", "is required with dynamic or static"];
  }
  if (closed !== true) return ["gateway", "requires a closed network"];
  if (v4 === undefined || v6 !== undefined) return ["gateway", "requires a network that has only an IPv4 range"];
  const { subnet, nodeLength } = v4;
  const outside = (text: string): string => `${text} is not a host address of ${formatPrefix(subnet)}`;
  if (!isHostAddress(subnet, parseIp(gateway))) return ["gateway", outside(gateway)];
  if (addresses.includes(gateway)) return ["static", `${gateway} is the gateway`];
  const invalid = addresses.find((address) => !isHostAddress(subnet, parseIp(address)));
  if (invalid !== undefined) return ["static", outside(invalid)];
  const range = dynamic === undefined ? subnet : parsePrefix(dynamic);
  if (range.length < subnet.length || !contains(subnet, range.ip)) {
    return ["dynamic", `${dynamic} is not inside ${formatPrefix(subnet)}`];
  }
  return range.length > nodeLength ? ["dynamic", `${dynamic} is smaller than one node's /${nodeLength}`] : undefined;
}

export function listStaticAddresses(overlay: FlatKeys): Ip[] {
  return (overlay.static ?? []).map((address) => parseIp(address));
}

/** Returns the zero-based number of the block of length `length` in `subnet` that contains `ip`. */
export function blockNumberOf(subnet: Prefix, length: number, ip: Ip): bigint {
  return (ip.value - subnet.ip.value) >> BigInt(addressBits(ip.family) - length);
}

function isHostAddress(subnet: Prefix, ip: Ip): boolean {
  return contains(subnet, ip) && !equalIp(ip, firstAddress(subnet)) && !equalIp(ip, lastAddress(subnet));
}
