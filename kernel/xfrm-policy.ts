import { contains, formatPrefix, type Ip, ipFromBytes } from "../lib/address.ts";
import { ignoreErrno } from "../lib/error.ts";
import { AF } from "./address.ts";
import { MessageWriter, readAttributes, readU8, readU16, readU16Network, readU32 } from "./attribute.ts";
import { type Message, Netlink, NLM_F_REQUEST } from "./netlink.ts";
import type { RoutedPacket } from "./route-lookup.ts";

/** Constants from linux/netlink.h and linux/xfrm.h. */
const NETLINK_XFRM = 6;
const XFRM_MSG_GETPOLICY = 21;
const XFRMA = { template: 5, mark: 21, interfaceId: 31 } as const;
/** Offsets in struct xfrm_userpolicy_info. Each port is followed by its mask. */
const INFO = {
  dst: 0,
  src: 16,
  dport: 32,
  sport: 36,
  family: 40,
  dstLength: 42,
  srcLength: 43,
  protocol: 44,
  priority: 152,
  index: 156,
  direction: 160,
  action: 161,
  bytes: 168,
} as const;
const DIRECTIONS = ["in", "out", "fwd"] as const;

export interface XfrmPolicy {
  readonly index: number;
  readonly priority: number;
  /** The policy blocks packets or requires IPsec. */
  readonly isRestrictive: boolean;
  /** Such as `src 10.0.0.0/8 dst 10.0.0.2/32`. */
  readonly selector: string;
}

/** Returns the current namespace's IPsec policy for a packet. Ignores policies that need a mark or an interface. */
export function findXfrmPolicy(packet: RoutedPacket, direction: (typeof DIRECTIONS)[number]): XfrmPolicy | undefined {
  const policies = dumpPolicies((each) => (readDirection(each) === direction ? decodePolicy(each, packet) : undefined));
  return policies.sort((a, b) => a.priority - b.priority)[0];
}

/** Returns true if the current namespace has an IPsec policy other than those of single sockets. */
export function hasXfrmPolicies(): boolean {
  return ignoreErrno(["EPROTONOSUPPORT"], () => dumpPolicies(readDirection).length > 0) ?? false;
}

function readDirection({ payload }: Message): (typeof DIRECTIONS)[number] | undefined {
  return DIRECTIONS[readU8(payload, INFO.direction)];
}

function dumpPolicies<T>(decode: (message: Message) => T | undefined): T[] {
  using socket = Netlink.open(NETLINK_XFRM);
  const message = new MessageWriter(XFRM_MSG_GETPOLICY, NLM_F_REQUEST).finish();
  return socket.dump({ message, tried: () => "list the IPsec policies" }, decode);
}

function decodePolicy({ payload }: Message, { from, to, transport }: RoutedPacket): XfrmPolicy | undefined {
  const attributes = readAttributes(payload, INFO.bytes);
  if (
    readU16(payload, INFO.family) !== AF[to.family] ||
    attributes.has(XFRMA.mark) ||
    attributes.has(XFRMA.interfaceId)
  )
    return undefined;
  const readIp = (offset: number): Ip => ipFromBytes(payload.slice(offset, offset + (to.family === 4 ? 4 : 16)));
  const src = { ip: readIp(INFO.src), length: readU8(payload, INFO.srcLength) };
  const dst = { ip: readIp(INFO.dst), length: readU8(payload, INFO.dstLength) };
  const hasPort = (offset: number, port = 0) =>
    ((readU16Network(payload, offset) ^ port) & readU16Network(payload, offset + 2)) === 0;
  const matches =
    from !== undefined &&
    contains(src, from) &&
    contains(dst, to) &&
    [0, transport?.protocol].includes(readU8(payload, INFO.protocol)) &&
    hasPort(INFO.sport, transport?.sourcePort) &&
    hasPort(INFO.dport, transport?.destinationPort);
  if (!matches) return undefined;
  return {
    index: readU32(payload, INFO.index),
    priority: readU32(payload, INFO.priority),
    isRestrictive: readU8(payload, INFO.action) !== 0 || attributes.has(XFRMA.template),
    selector: `src ${formatPrefix(src)} dst ${formatPrefix(dst)}`,
  };
}
