import { ipBytes, ipFromBytes } from "../../lib/address.ts";
import {
  type Attributes,
  MessageWriter,
  NESTED,
  readAttributes,
  readU8,
  readU16Network,
} from "../netlink/attribute.ts";
import { type Message, NETLINK_NETFILTER, Netlink, NLM_F_REQUEST, type Request } from "../netlink/netlink.ts";
import { FAMILY_HEADER } from "../nft/message.ts";
import { AF } from "../routing/address.ts";
import type { Flow, FlowDestination, FlowEnds, FlowSource } from "./conntrack.ts";

/** Constants from linux/netfilter/nfnetlink.h and linux/netfilter/nfnetlink_conntrack.h. */
export const IPCTNL_MSG_CT_GET = (1 << 8) | 1;
const CTA_TUPLE_ORIG = 1;
const CTA_TUPLE_REPLY = 2;
const CTA_STATUS = 3;
/** IPS_SEEN_REPLY, IPS_SRC_NAT and IPS_DST_NAT (linux/netfilter/nf_conntrack_common.h). */
const ANSWERED_OR_TRANSLATED = 0x02 | 0x10 | 0x20;
const ANSWERED = 0x02;
const DESTINATION_NAT = 0x20;
const CTA_PROTOINFO = 4;
const CTA_PROTOINFO_TCP = 1;
const CTA_PROTOINFO_TCP_STATE = 1;
const TCP_CONNTRACK_ESTABLISHED = 3;
const CTA_STATUS_MASK = 26;
const CTA_FILTER = 25;
const CTA_FILTER_ORIG_FLAGS = 1;
const CTA_FILTER_REPLY_FLAGS = 2;
/** Selects the tuple fields that a filter compares (CTA_FILTER_FLAG in net/netfilter/nf_conntrack_netlink.c). */
const FILTER_IP_SRC = 1 << 0;
const FILTER_IP_DST = 1 << 1;
const FILTER_PROTO_NUM = 1 << 3;
const FILTER_PROTO_DST_PORT = 1 << 5;
const CTA_TUPLE_IP = 1;
const CTA_TUPLE_PROTO = 2;
const CTA_IP_V4_SRC = 1;
const CTA_IP_V4_DST = 2;
const CTA_IP_V6_SRC = 3;
const CTA_IP_V6_DST = 4;
const CTA_PROTO_NUM = 1;
const CTA_PROTO_SRC_PORT = 2;
const CTA_PROTO_DST_PORT = 3;

type DumpFilter = FlowDestination | Pick<Flow, "protocol">;

/** Runs an action in the network namespace whose entries are wanted. */
export type Enter = <T>(action: () => T) => T;

/** Opens the socket on first use, and again after it was closed. */
export function openOnDemand(enter: Enter): { readonly socket: () => Netlink; readonly close: () => void } {
  let opened: Netlink | undefined;
  return {
    socket() {
      opened ??= enter(() => Netlink.open(NETLINK_NETFILTER));
      return opened;
    },
    close() {
      opened?.close();
      opened = undefined;
    },
  };
}

/** Writes a tuple as the attribute `type`. */
export function writeTuple(writer: MessageWriter, type: number, tuple: Tuple): void {
  const { family } = tuple.source;
  writer.nest(type | NESTED, (parts) => {
    parts.nest(CTA_TUPLE_IP | NESTED, (ip) => {
      ip.attribute(family === 4 ? CTA_IP_V4_SRC : CTA_IP_V6_SRC, ipBytes(tuple.source));
      ip.attribute(family === 4 ? CTA_IP_V4_DST : CTA_IP_V6_DST, ipBytes(tuple.destination));
    });
    parts.nest(CTA_TUPLE_PROTO | NESTED, (proto) => {
      proto.attributeU8(CTA_PROTO_NUM, tuple.protocol).attributeU16Network(CTA_PROTO_SRC_PORT, tuple.sourcePort);
      proto.attributeU16Network(CTA_PROTO_DST_PORT, tuple.destinationPort);
    });
  });
}

/** Dumps both address families in one scan of the hash table. Kernels before 5.19 also return flows without NAT. */
export function buildTranslatedDumpRequest(): Request {
  const writer = new MessageWriter(IPCTNL_MSG_CT_GET, NLM_F_REQUEST).u8(0).u8(0).u16(0);
  for (const type of [CTA_STATUS, CTA_STATUS_MASK]) writer.attribute(type, Uint8Array.of(0, 0, 0, DESTINATION_NAT));
  return { message: writer.finish(), tried: () => "list translated connections" };
}

/** Returns true for a flow with destination NAT, unless it is a TCP connection that is not established. */
export function isOpenAndTranslated(attributes: Attributes): boolean {
  const status = attributes.get(CTA_STATUS);
  if (status === undefined || (readU16Network(status, 2) & DESTINATION_NAT) === 0) return false;
  const tcp = readAttributes(attributes.get(CTA_PROTOINFO) ?? new Uint8Array()).get(CTA_PROTOINFO_TCP);
  return tcp === undefined || readAttributes(tcp).get(CTA_PROTOINFO_TCP_STATE)?.[0] === TCP_CONNTRACK_ESTABLISHED;
}

/** Builds a dump request, optionally filtered by protocol, destination or source. */
export function buildDumpRequest(family: 4 | 6, only?: DumpFilter | FlowSource): Request {
  const writer = new MessageWriter(IPCTNL_MSG_CT_GET, NLM_F_REQUEST).u8(AF[family]).u8(0).u16(0);
  if (only !== undefined && "direction" in only) writeSourceFilter(writer, only);
  else if (only !== undefined) writeFilter(writer, family, only);
  return { message: writer.finish(), tried: () => `list tracked IPv${family} connections` };
}

export function messageAttributes({ payload }: Message): Attributes {
  return readAttributes(payload, FAMILY_HEADER);
}

/** Adds a filter to a dump request. Kernels before 5.8 ignore the filter and return all flows. */
function writeFilter(writer: MessageWriter, family: 4 | 6, only: DumpFilter): void {
  const to = "destination" in only ? only : undefined;
  writer.nest(CTA_TUPLE_ORIG | NESTED, (tuple) => {
    tuple.nest(CTA_TUPLE_IP | NESTED, (ip) => {
      if (to) ip.attribute(family === 4 ? CTA_IP_V4_DST : CTA_IP_V6_DST, ipBytes(to.destination));
    });
    tuple.nest(CTA_TUPLE_PROTO | NESTED, (proto) => {
      proto.attributeU8(CTA_PROTO_NUM, only.protocol);
      if (to) proto.attributeU16Network(CTA_PROTO_DST_PORT, to.destinationPort);
    });
  });
  writer.nest(CTA_FILTER | NESTED, (filter) => {
    // The kernel inverts the IPv6 address comparison (ctnetlink_filter_match_tuple, seen in Linux 6.18) and would
    // return only the flows that do not match, so filter by address for IPv4 only.
    const destination = (family === 4 ? FILTER_IP_DST : 0) | FILTER_PROTO_DST_PORT;
    filter.attributeU32(CTA_FILTER_ORIG_FLAGS, FILTER_PROTO_NUM | (to ? destination : 0));
    filter.attributeU32(CTA_FILTER_REPLY_FLAGS, 0);
  });
}

/** Does nothing for IPv6, whose address comparison is inverted (see {@link writeFilter}). */
function writeSourceFilter(writer: MessageWriter, { direction, source }: FlowSource): void {
  if (source.family === 6) return;
  const isReply = direction === "reply";
  writer.nest((isReply ? CTA_TUPLE_REPLY : CTA_TUPLE_ORIG) | NESTED, (tuple) => {
    tuple.nest(CTA_TUPLE_IP | NESTED, (ip) => void ip.attribute(CTA_IP_V4_SRC, ipBytes(source)));
  });
  writer.nest(CTA_FILTER | NESTED, (filter) => {
    filter.attributeU32(CTA_FILTER_ORIG_FLAGS, isReply ? 0 : FILTER_IP_SRC);
    filter.attributeU32(CTA_FILTER_REPLY_FLAGS, isReply ? FILTER_IP_SRC : 0);
  });
}

/** Returns undefined for protocols without ports, such as ICMP. Exported for the fuzz test. */
export function decodeFlow(attributes: Attributes): Flow | undefined {
  const original = decodeTuple(attributes.get(CTA_TUPLE_ORIG));
  const reply = decodeTuple(attributes.get(CTA_TUPLE_REPLY));
  if (original === undefined || reply === undefined) return undefined;
  const flow = { ...original, replySource: reply.source, replySourcePort: reply.sourcePort };
  const status = attributes.get(CTA_STATUS);
  const isUnanswered = status?.length === 4 && (readU16Network(status, 2) & ANSWERED) === 0;
  return isUnanswered ? { ...flow, isUnanswered } : flow;
}

/** Returns the addresses of a flow that has neither a reply nor NAT. */
export function decodeUnansweredEnds(attributes: Attributes): FlowEnds | undefined {
  const status = attributes.get(CTA_STATUS);
  if (status === undefined || (readU16Network(status, 2) & ANSWERED_OR_TRANSLATED) !== 0) return undefined;
  const tuple = readAttributes(attributes.get(CTA_TUPLE_ORIG) ?? new Uint8Array());
  const ip = readAttributes(tuple.get(CTA_TUPLE_IP) ?? new Uint8Array());
  const source = ip.get(CTA_IP_V4_SRC) ?? ip.get(CTA_IP_V6_SRC);
  const destination = ip.get(CTA_IP_V4_DST) ?? ip.get(CTA_IP_V6_DST);
  return source && destination && { source: ipFromBytes(source), destination: ipFromBytes(destination) };
}

export type Tuple = Omit<Flow, "replySource" | "replySourcePort" | "isUnanswered">;

export function tupleKey({ protocol, source, destination, sourcePort, destinationPort }: Tuple): string {
  return [protocol, source.family, source.value, sourcePort, destination.value, destinationPort].join();
}

export function invertTuple({ protocol, source, destination, sourcePort, destinationPort }: Tuple): Tuple {
  return {
    protocol,
    source: destination,
    destination: source,
    sourcePort: destinationPort,
    destinationPort: sourcePort,
  };
}

export function decodeTuple(bytes: Uint8Array | undefined): Tuple | undefined {
  if (bytes === undefined) return undefined;
  const parts = readAttributes(bytes);
  const ip = readAttributes(parts.get(CTA_TUPLE_IP) ?? new Uint8Array());
  const protocol = readAttributes(parts.get(CTA_TUPLE_PROTO) ?? new Uint8Array());
  const source = ip.get(CTA_IP_V4_SRC) ?? ip.get(CTA_IP_V6_SRC);
  const destination = ip.get(CTA_IP_V4_DST) ?? ip.get(CTA_IP_V6_DST);
  const number = protocol.get(CTA_PROTO_NUM);
  const sourcePort = protocol.get(CTA_PROTO_SRC_PORT);
  const destinationPort = protocol.get(CTA_PROTO_DST_PORT);
  if (!source || !destination || !number || !sourcePort || !destinationPort) return undefined;
  return {
    protocol: readU8(number),
    source: ipFromBytes(source),
    destination: ipFromBytes(destination),
    sourcePort: readU16Network(sourcePort),
    destinationPort: readU16Network(destinationPort),
  };
}
