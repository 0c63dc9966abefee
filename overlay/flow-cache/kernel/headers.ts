import { defineStruct, type Field, slice, span } from "../../../kernel/bpf/struct.ts";
import type { Family } from "../../../lib/address.ts";

/** Returns a 16-bit value as a little-endian load reads it from a packet. */
export function toNetwork16(value: number): number {
  return ((value & 0xff) << 8) | (value >> 8);
}

export const ETHER_TYPE = { 4: toNetwork16(0x0800), 6: toNetwork16(0x86dd) } as const;
export const PROTOCOL = { tcp: 6, udp: 17 } as const;
export const ICMP_PROTOCOL = { 4: 1, 6: 58 } as const;
export const TCP_FLAG = { fin: 0x01, syn: 0x02, rst: 0x04, ack: 0x10 } as const;
/** Replace the TCP flags of a packet that belongs to a flow without having its headers. */
export const RELATED = { fragment: 0x100, error: 0x200 } as const;
export const ECN = { mask: 3, notCapable: 0, capable0: 2, congested: 3 } as const;
export const DSCP_MASK = 0xfc;
/** Version 4 and a header of five words, which means no options. */
export const PLAIN_IPV4 = 0x45;
/** The More Fragments flag and the fragment offset. */
export const FRAGMENT_MASK = toNetwork16(0x3fff);
export const DONT_FRAGMENT = toNetwork16(0x4000);
/** The first word of a VXLAN header that has a VNI and no extension (RFC 7348 section 5). */
export const PLAIN_VXLAN = 0x08;

const end = ({ offset, bytes }: Field): number => offset + bytes;

const defineEthernet = (offset: number) => defineStruct({ macs: 12, type: 2 }, offset);
const defineUdp = (offset: number) => defineStruct({ ports: 4, length: 2, checksum: 2 }, offset);
const defineIpv4 = (offset: number) =>
  defineStruct(
    { version: 1, tos: 1, length: 2, id: 2, fragment: 2, ttl: 1, protocol: 1, checksum: 2, addresses: 8 },
    offset,
  );
/** The traffic class straddles the first two bytes, and `id` is the low part of the flow label. */
const defineIpv6 = (offset: number) =>
  defineStruct({ version: 1, tos: 1, id: 2, length: 2, protocol: 1, ttl: 1, addresses: 32 }, offset);
const defineTcp = (offset: number) =>
  defineStruct(
    { ports: 4, sequence: 4, acknowledgment: 4, dataOffset: 1, flags: 1, window: 2, checksum: 2, urgent: 2 },
    offset,
  );

/** The headers of a frame that starts at `offset` in the packet. A negative offset omits the Ethernet header. */
export function defineFrame(family: Family, offset: number) {
  const ethernet = defineEthernet(offset);
  const ip = family === 4 ? defineIpv4(end(ethernet)) : defineIpv6(end(ethernet));
  /** Meaningful only for IPv4. */
  const ipv4 = defineIpv4(end(ethernet));
  return { family, hasEthernet: offset >= 0, ethernet, ip, ipv4, udp: defineUdp(end(ip)), tcp: defineTcp(end(ip)) };
}

export type Frame = ReturnType<typeof defineFrame>;

/** The key of an entry: a tuple in network byte order. It starts like struct bpf_sock_tuple. */
export function defineKey(family: Family, offset = 0) {
  return defineStruct({ addresses: family === 4 ? 8 : 32, ports: 4, protocol: 4 }, offset);
}

/** The outer headers of a VXLAN packet. */
export const OUTER = defineFrame(4, 0);
export const OUTER_SOURCE_PORT = slice(OUTER.udp.ports, 0, 2);
export const OUTER_PORT = slice(OUTER.udp.ports, 2, 2);
export const VXLAN = defineStruct({ flags: 4, vni: 4 }, end(OUTER.udp));
export const ENCAPSULATION = span(OUTER.ethernet, VXLAN);

/** Frames are plain on a veth or VXLAN link, and encapsulated on the uplink. WireGuard has raw packets. */
export type Side = "plain" | "wire" | "raw";

export function frameOffset(side: Side): number {
  return { plain: 0, wire: ENCAPSULATION.bytes, raw: -OUTER.ethernet.bytes }[side];
}

/** Splits a pair of addresses, ports or MAC addresses. */
export function splitEnds(pair: Field): readonly [first: Field, second: Field] {
  const bytes = pair.bytes / 2;
  return [slice(pair, 0, bytes), slice(pair, bytes, bytes)];
}
