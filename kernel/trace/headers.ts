import { formatIp, ipFromBytes } from "../../lib/address.ts";
import { readU8, readU16Network } from "../attribute.ts";
import type { Direction, Packet, PacketFilter } from "./events.ts";

export const UDP = 17;
const TCP = 6;
const TCP_FLAGS_AT = 13;
const TCP_RST = 0x4;
/** The offset of the inner IP header from the outer UDP header: UDP, VXLAN and Ethernet headers. */
const INNER_AT = 30;

/** The EtherType, the protocol field's offset, the header length without options, and the ICMP numbers. */
export const IP_LAYOUT = {
  4: { etherType: 0x0800, protocolAt: 9, headerBytes: 20, icmp: 1, echo: { request: 8, reply: 0 } },
  6: { etherType: 0x86dd, protocolAt: 6, headerBytes: 40, icmp: 58, echo: { request: 128, reply: 129 } },
} as const;

/** An integer in network byte order, at an offset from the start of the transport header. */
export interface FieldMatch {
  readonly offset: number;
  readonly bytes: 1 | 2;
  readonly value: number;
}

/** One form in which a packet of the flow can appear. All `fields` must match. */
export interface PacketPattern {
  readonly direction: Direction;
  readonly isTunnel: boolean;
  readonly protocol: number;
  readonly fields: readonly FieldMatch[];
}

/** Lists the patterns that nftables, eBPF and the decoder all use, so that they select the same packets. */
export function listPatterns(filter: PacketFilter): PacketPattern[] {
  const { etherType, protocolAt, headerBytes, icmp, echo } = IP_LAYOUT[filter.family];
  const protocol = { tcp: TCP, udp: UDP, icmp }[filter.protocol];
  return (["request", "reply"] as const).flatMap((direction) => {
    const fields: FieldMatch[] =
      filter.protocol === "icmp"
        ? [
            { offset: 0, bytes: 1, value: echo[direction] },
            { offset: 4, bytes: 2, value: filter.port },
          ]
        : [{ offset: direction === "request" ? 0 : 2, bytes: 2, value: filter.port }];
    const tunneled = filter.tunnelPorts.map(
      (port): PacketPattern => ({
        direction,
        isTunnel: true,
        protocol: UDP,
        fields: [
          { offset: 2, bytes: 2, value: port },
          { offset: INNER_AT - 2, bytes: 2, value: etherType },
          { offset: INNER_AT + protocolAt, bytes: 1, value: protocol },
          ...fields.map((field) => ({ ...field, offset: INNER_AT + headerBytes + field.offset })),
        ],
      }),
    );
    return [...tunneled, { direction, isTunnel: false, protocol, fields }];
  });
}

/** Decodes the headers of a packet that matched `pattern`. Returns undefined if they are incomplete. */
export function decodePacket(pattern: PacketPattern, network: Uint8Array, transport: Uint8Array): Packet | undefined {
  const version = (network[0] ?? 0) >> 4;
  if (version !== 4 && version !== 6) return undefined;
  if (network.length < IP_LAYOUT[version].headerBytes || transport.length < 8) return undefined;
  const [start, length] = version === 4 ? [12, 4] : [8, 16];
  const readAddress = (offset: number) => formatIp(ipFromBytes(network.slice(offset, offset + length)));
  const hasPorts = pattern.protocol === TCP || pattern.protocol === UDP;
  const isReset = pattern.protocol === TCP && ((transport[TCP_FLAGS_AT] ?? 0) & TCP_RST) !== 0;
  return {
    direction: pattern.direction,
    isTunnel: pattern.isTunnel,
    source: readAddress(start),
    destination: readAddress(start + length),
    sourcePort: readU16Network(transport, hasPorts ? 0 : 4),
    destinationPort: readU16Network(transport, hasPorts ? 2 : 4),
    ...(isReset && { isReset }),
  };
}

export function formatMac(bytes: Uint8Array): string {
  return [0, 1, 2, 3, 4, 5].map((index) => readU8(bytes, index).toString(16).padStart(2, "0")).join(":");
}
