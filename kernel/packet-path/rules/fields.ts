import {
  addressBits,
  type Family,
  formatIp,
  formatPrefix,
  type Ip,
  ipBytes,
  type Prefix,
} from "../../../lib/address.ts";
import {
  attributes,
  expression,
  HEADER,
  hostU32,
  integerExpression,
  REG_1,
  u32,
  type Write,
} from "../../nft/expression.ts";
import { IFNAME_BYTES } from "../../nft/fields.ts";
import { type DirectField, directField, type FieldEncoding, loadMeta, type Operand, textField } from "./syntax.ts";

// The fields that the CNI plugins' rules need, and the factories of all fields. The plugins load this file at each
// call, so the agent's own fields are in agent-fields.ts. Constants are from linux/netfilter/nf_tables.h.

type Load = FieldEncoding<never>["load"];
export type Address = Ip | Prefix;
export type AddressField = Readonly<Record<Family, DirectField<Address>>>;

/** nft's word for each address family. */
export const IP_KEYWORD = { 4: "ip", 6: "ip6" } as const;
const PROTOCOL_NUMBERS = { icmp: 1, tcp: 6, udp: 17, icmpv6: 58, sctp: 132 } as const;
export type Protocol = keyof typeof PROTOCOL_NUMBERS | number;
const ROUTE_TYPES = { unicast: 1, local: 2, broadcast: 3, multicast: 5 } as const;
const FIB = { addressType: 3, saddr: 1, daddr: 2 } as const;
const CT_ADDRESS = { saddr: { 4: 19, 6: 21 }, daddr: { 4: 20, 6: 22 } } as const;
/** The checksum type, its offset, and whether the transport checksum covers the address. */
const ADDRESS_CHECKSUM = { 4: [1, 10, 1], 6: [0, 0, 1] } as const;

export function formatAddress(address: Address): string {
  return "ip" in address ? formatPrefix(address) : formatIp(address);
}

function encodeAddress(address: Address): Operand {
  if (!("ip" in address)) return { bytes: ipBytes(address) };
  const bytes = ipBytes(address.ip);
  const mask = bytes.map((_, index) => 0xff00 >> Math.max(0, Math.min(8, address.length - 8 * index)));
  return { bytes: bytes.map((byte, index) => byte & (mask[index] ?? 0)), mask };
}

export function loadPayload(header: keyof typeof HEADER, offset: number, bytes: number): Load {
  return (register) => integerExpression("payload", [register, HEADER[header], offset, bytes]);
}

export function storePayload(
  header: keyof typeof HEADER,
  offset: number,
  bytes: number,
  checksum: readonly number[],
): Write {
  return expression("payload", (writer) => {
    const numbers = [HEADER[header], offset, bytes, REG_1, ...checksum];
    for (const [index, number] of numbers.entries()) u32(index + 2, number)(writer);
  });
}

export function loadConntrack(key: number, direction?: "original" | "reply"): Load {
  const side: Write | undefined = direction && ((writer) => writer.attributeU8(3, Number(direction === "reply")));
  return (register) => expression("ct", attributes(u32(1, register), u32(2, key), side));
}

/** Returns a field that holds an integer in network byte order. nft reads long integers only as hexadecimal. */
export function integerField(
  text: string,
  encoding: Omit<FieldEncoding<never>, "encode">,
): DirectField<number | bigint> {
  const format = (value: number | bigint) => (typeof value === "bigint" ? `0x${value.toString(16)}` : String(value));
  const encode = (value: number | bigint) => ({
    bytes: Uint8Array.fromHex(value.toString(16).padStart(2 * encoding.bytes, "0")),
  });
  return directField(text, format, { ...encoding, encode });
}

/** Returns a field for bytes of a header that nft has no name for. */
export function rawField(header: "network" | "transport", offset: number, bytes: number): DirectField<number | bigint> {
  const text = `@${header === "network" ? "nh" : "th"},${8 * offset},${8 * bytes}`;
  return integerField(text, { bytes, load: loadPayload(header, offset, bytes) });
}

function packetAddress(end: "saddr" | "daddr", family: Family, offset: number): DirectField<Address> {
  const bytes = addressBits(family) / 8;
  const load = loadPayload("network", offset, bytes);
  const store = storePayload("network", offset, bytes, ADDRESS_CHECKSUM[family]);
  const encoding = { bytes, load, store, family, encode: encodeAddress };
  return directField(`${IP_KEYWORD[family]} ${end}`, formatAddress, encoding);
}

/** Returns an address of the connection's tuple, which is the same in packets of both directions. */
export function trackedAddress(direction: "original" | "reply", end: "saddr" | "daddr"): AddressField {
  const define = (family: Family) =>
    directField(`ct ${direction} ${IP_KEYWORD[family]} ${end}`, formatAddress, {
      bytes: addressBits(family) / 8,
      load: loadConntrack(CT_ADDRESS[end][family], direction),
      encode: encodeAddress,
    });
  return { 4: define(4), 6: define(6) };
}

/** A name that ends in `*` matches all links with that prefix. */
function linkField(key: "iifname" | "oifname"): DirectField<string> {
  const encode = (name: string): Operand => {
    if (name.endsWith("*")) return { bytes: Buffer.from(name.slice(0, -1)) };
    const bytes = Buffer.from(name);
    return { bytes: Buffer.concat([bytes], Math.max(IFNAME_BYTES, bytes.length)) };
  };
  return directField(key, (name) => `"${name}"`, { bytes: IFNAME_BYTES, load: loadMeta(key), encode });
}

export function addressType(end: "saddr" | "daddr"): DirectField<keyof typeof ROUTE_TYPES> {
  return directField<keyof typeof ROUTE_TYPES>(`fib ${end} type`, String, {
    bytes: 4,
    load: (register) => integerExpression("fib", [register, FIB.addressType, FIB[end]]),
    encode: (type) => ({ bytes: hostU32(ROUTE_TYPES[type]) }),
  });
}

export function protocolNumber(protocol: Protocol): number {
  return typeof protocol === "number" ? protocol : PROTOCOL_NUMBERS[protocol];
}

export const SOURCE: AddressField = { 4: packetAddress("saddr", 4, 12), 6: packetAddress("saddr", 6, 8) };
export const DESTINATION: AddressField = { 4: packetAddress("daddr", 4, 16), 6: packetAddress("daddr", 6, 24) };
/** The address to which the client connected, before translation. */
export const ORIGINAL_DESTINATION = trackedAddress("original", "daddr");
export const DESTINATION_TYPE = addressType("daddr");
export const PROTOCOL = directField<Protocol>("meta l4proto", String, {
  bytes: 1,
  load: loadMeta("l4proto"),
  encode: (protocol) => ({ bytes: Uint8Array.of(protocolNumber(protocol)) }),
});
/** The destination port of any transport protocol. */
export const DESTINATION_PORT = integerField("th dport", { bytes: 2, load: loadPayload("transport", 2, 2) });
export const INPUT_LINK = linkField("iifname");
export const OUTPUT_LINK = linkField("oifname");

/** Valid only in the bridge family. */
export const SOURCE_MAC = directField<string>("ether saddr", String, {
  bytes: 6,
  load: loadPayload("link", 6, 6),
  encode: (mac) => ({ bytes: Uint8Array.fromHex(mac.replaceAll(":", "")) }),
});
export const ETHER_TYPE = textField<"ip" | "ip6" | "arp">("ether type");
export const ARP_SENDER_MAC = textField<never>("arp saddr ether");
export const ARP_SENDER_ADDRESS = textField<never>("arp saddr ip");
export const ICMPV6_TYPE = textField<
  | "echo-request"
  | "nd-router-solicit"
  | "nd-neighbor-solicit"
  | "nd-neighbor-advert"
  | "mld-listener-report"
  | "mld2-listener-report"
>("icmpv6 type");

/** Returns the key `address . protocol . port` of a packet's destination. */
export function destinationService(family: Family): readonly DirectField[] {
  return [DESTINATION[family], PROTOCOL, DESTINATION_PORT];
}
