import { expect } from "chai";
import type { Tuple } from "../../../../kernel/conntrack/linux.ts";
import type { Mac } from "../../../../kernel/kernel.ts";
import { checksum } from "../../../../kernel/sockets/echo.ts";
import { ipBytes } from "../../../../lib/address.ts";
import { ICMP_PROTOCOL, PROTOCOL, TCP_FLAG } from "../../../../overlay/flow-cache/kernel/headers.ts";

/** Offsets in a frame. An encapsulated frame has the inner frame at `inner`. */
export const AT = { ip: 14, outerUdp: 34, vxlan: 42, inner: 50 } as const;

export const IPV4_FLAG = { dontFragment: 0x4000, moreFragments: 0x2000 } as const;
const IPV6_FRAGMENT = 44;

export interface FrameOptions {
  readonly trafficClass?: number;
  readonly ttl?: number;
  readonly tcpFlags?: number;
  readonly payload?: Uint8Array;
  readonly hasUdpChecksum?: boolean;
  /** The flags and the fragment offset of IPv4. */
  readonly fragment?: number;
  readonly id?: number;
}

export type Macs = readonly [destination: Mac, source: Mac];

const u16 = (value: number) => [value >> 8, value & 0xff];

type IpHeader = Pick<Tuple, "source" | "destination" | "protocol">;

export function addEthernetHeader(macs: Macs, packet: Buffer): Buffer {
  const type = packet.readUInt8(0) >> 4 === 4 ? "0800" : "86dd";
  return Buffer.concat([Buffer.from(macs.join("").replaceAll(":", "") + type, "hex"), packet]);
}

/** Builds an IP packet with correct lengths and checksums. */
export function buildPacket(tuple: Tuple, options: FrameOptions = {}): Buffer {
  return addIpHeader(tuple, buildSegment(tuple, options), options);
}

/** Splits a datagram into IP packets with `bytes` bytes of it, which must be a multiple of 8. */
export function buildFragments(tuple: Tuple, bytes: number, options: FrameOptions & { readonly id: number }): Buffer[] {
  const segment = buildSegment(tuple, options);
  return Array.from({ length: Math.ceil(segment.length / bytes) }, (_, index) => {
    const offset = index * bytes;
    const [part, more] = [segment.subarray(offset, offset + bytes), Number(offset + bytes < segment.length)];
    if (tuple.source.family === 4)
      return addIpHeader(tuple, part, { ...options, fragment: more * IPV4_FLAG.moreFragments + offset / 8 });
    const extension = [tuple.protocol, 0, ...u16(offset + more), 0, 0, ...u16(options.id)];
    return addIpHeader({ ...tuple, protocol: IPV6_FRAGMENT }, Buffer.from([...extension, ...part]), options);
  });
}

/** Builds an ICMP message that quotes a packet. */
export function buildIcmp(
  ends: Omit<IpHeader, "protocol">,
  type: number,
  quoted: Buffer,
  options: FrameOptions = {},
): Buffer {
  const { family } = ends.source;
  const header = { ...ends, protocol: ICMP_PROTOCOL[family] };
  const message = Buffer.from([type, 0, 0, 0, 0, 0, 0, 0, ...quoted]);
  message.writeUInt16BE(family === 4 ? checksum(message) : sumWithPseudoHeader(header, message), 2);
  return addIpHeader(header, message, options);
}

function addIpHeader({ source, destination, protocol }: IpHeader, body: Buffer, options: FrameOptions): Buffer {
  const { trafficClass = 0, ttl = 64, fragment = 0, id = 7 } = options;
  const rest = [...ipBytes(source), ...ipBytes(destination), ...body];
  if (source.family === 6)
    return Buffer.from([...u16(0x6000 | (trafficClass << 4)), ...u16(id), ...u16(body.length), protocol, ttl, ...rest]);
  const ip = [0x45, trafficClass, ...u16(20 + body.length), ...u16(id), ...u16(fragment), ttl, protocol, 0, 0];
  return fixIpChecksum(Buffer.from([...ip, ...rest]), 0);
}

function sumWithPseudoHeader({ source, destination, protocol }: IpHeader, body: Buffer): number {
  return checksum(
    Buffer.from([...ipBytes(source), ...ipBytes(destination), 0, protocol, ...u16(body.length), ...body]),
  );
}

function buildSegment(tuple: Tuple, options: FrameOptions): Buffer {
  const { tcpFlags = TCP_FLAG.ack, payload = Buffer.from("an odd number of bytes."), hasUdpChecksum = true } = options;
  const isTcp = tuple.protocol === PROTOCOL.tcp;
  const rest = isTcp ? [0, 0, 0, 1, 0, 0, 0, 1, 0x50, tcpFlags, 0xff, 0xff, 0, 0] : u16(8 + payload.length);
  const segment = Buffer.from([...u16(tuple.sourcePort), ...u16(tuple.destinationPort), ...rest, 0, 0, ...payload]);
  if (!isTcp && !hasUdpChecksum) return segment;
  const sum = sumWithPseudoHeader(tuple, segment);
  segment.writeUInt16BE(isTcp ? sum : sum || 0xffff, isTcp ? 16 : 6);
  return segment;
}

/** Returns the payload of the outer UDP datagram. */
export function addVxlanHeader(vni: number, frame: Uint8Array): Buffer {
  return Buffer.from([8, 0, 0, 0, vni >> 16, ...u16(vni & 0xffff), 0, ...frame]);
}

/** Recomputes the checksum of the IPv4 header at `offset`, in place. */
export function fixIpChecksum(frame: Buffer, offset: number): Buffer {
  frame.writeUInt16BE(0, offset + 10);
  frame.writeUInt16BE(checksum(frame.subarray(offset, offset + 20)), offset + 10);
  return frame;
}

/** Clears the outer fields in which the cache may differ from the kernel: the identification and both checksums. */
export function normalizeTunneled(frame: Buffer): string {
  expect(checksum(frame.subarray(AT.ip, AT.outerUdp)), "outer header checksum").to.equal(0);
  const copy = Buffer.from(frame);
  for (const offset of [AT.ip + 4, AT.ip + 10, AT.outerUdp + 6]) copy.writeUInt16BE(0, offset);
  return copy.toString("hex");
}
