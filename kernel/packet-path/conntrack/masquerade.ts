import { equalIp, type Ip, ipBytes } from "../../../lib/address.ts";
import {
  buildDumpRequest,
  decodeTuple,
  invertTuple,
  messageAttributes,
  type Tuple,
  writeTuple,
} from "../../conntrack/linux.ts";
import type { Kernel } from "../../kernel.ts";
import {
  type Attributes,
  MessageWriter,
  NESTED,
  readAttributes,
  readU8,
  readU16Network,
} from "../../netlink/attribute.ts";
import {
  NETLINK_NETFILTER,
  Netlink,
  NLM_F_CREATE,
  NLM_F_EXCL,
  NLM_F_REQUEST,
  type Request,
} from "../../netlink/netlink.ts";
import { AF } from "../../routing/address.ts";
import { buildDeleteRequest, CTA, IPCTNL_MSG_CT_NEW, TCP_INFO, UNKNOWN_WINDOW, writeTcpInfo } from "./messages.ts";

/** Constants from linux/netfilter/nf_conntrack_common.h and nf_conntrack_tcp.h. */
const STATUS = { seenReply: 0x2, assured: 0x4, confirmed: 0x8, snat: 0x10, dnat: 0x20 } as const;
const TCP_STATE_TIME_WAIT = 7;

/**
 * Keeps masqueraded connections alive when their route moves to another link that has the same address. The kernel
 * discards such a connection at its next packet, and a load-balanced connection then reaches another backend. This
 * function replaces each entry with an equivalent entry that has a fixed source address.
 * Affects the connections that are masqueraded as `address` and whose server matches. Returns their number.
 */
export function pinMasqueradedFlows(kernel: Kernel, address: Ip, matchServer: (server: Ip) => boolean): number {
  using socket = kernel.enter(() => Netlink.open(NETLINK_NETFILTER));
  const pairs = socket.dump(buildDumpRequest(address.family), (message): Request[] | undefined => {
    const attributes = messageAttributes(message);
    const [original, reply] = [decodeTuple(attributes.get(CTA.original)), decodeTuple(attributes.get(CTA.reply))];
    if (!original || !reply || !equalIp(reply.destination, address) || !matchServer(reply.source)) return undefined;
    const creation = encodeEntry(attributes, original, reply);
    const tried = () => "restore a tracked connection";
    return creation && [buildDeleteRequest(address.family, attributes), { message: creation, tried }];
  });
  // A connection that has ended or restarted in the meantime fails harmlessly.
  const outcome = socket.transact(pairs.flat());
  return outcome.filter((error, index) => index % 2 === 1 && error === undefined).length;
}

/** Returns undefined for an entry that needs no copy or cannot be copied. */
function encodeEntry(attributes: Attributes, original: Tuple, reply: Tuple): Uint8Array | undefined {
  const status = readU16Network(attributes.get(CTA.status) ?? new Uint8Array(4), 2);
  const tcp = readAttributes(attributes.get(CTA.protocolInfo) ?? new Uint8Array()).get(TCP_INFO.tcp);
  const state = tcp && readAttributes(tcp).get(TCP_INFO.state);
  const hasDnat = (status & STATUS.dnat) !== 0;
  // IPVS translates the destination without NAT, and keeps the backend in its own table.
  const isIpvs = !hasDnat && !equalIp(original.destination, reply.source);
  const isOver = state !== undefined && readU8(state) >= TCP_STATE_TIME_WAIT;
  const isSpecial = isIpvs || attributes.has(CTA.helper) || attributes.has(CTA.zone);
  if ((status & STATUS.snat) === 0 || isOver || isSpecial) return undefined;
  const writer = new MessageWriter(IPCTNL_MSG_CT_NEW, NLM_F_REQUEST | NLM_F_CREATE | NLM_F_EXCL);
  writer.u8(AF[original.source.family]).u8(0).u16(0);
  writeTuple(writer, CTA.original, original);
  // The kernel applies the translations to the reply direction.
  writeTuple(writer, CTA.reply, invertTuple(original));
  writeTranslation(writer, CTA.snat, reply.destination, reply.destinationPort);
  if (hasDnat) writeTranslation(writer, CTA.dnat, reply.source, reply.sourcePort);
  writer.attribute(CTA.status, Uint8Array.of(0, 0, 0, status & (STATUS.seenReply | STATUS.assured | STATUS.confirmed)));
  for (const type of [CTA.timeout, CTA.mark, CTA.labels]) {
    const value = attributes.get(type);
    if (value !== undefined) writer.attribute(type, value);
  }
  if (state !== undefined) writeTcpInfo(writer, UNKNOWN_WINDOW, readU8(state));
  return writer.finish();
}

/** Writes CTA_NAT_V4_MINIP or CTA_NAT_V6_MINIP, and CTA_NAT_PROTO with a range of one port. */
function writeTranslation(writer: MessageWriter, type: number, ip: Ip, port: number): void {
  writer.nest(type | NESTED, (nat) => {
    nat.attribute(ip.family === 4 ? 1 : 4, ipBytes(ip));
    nat.nest(3 | NESTED, (ports) => ports.attributeU16Network(1, port).attributeU16Network(2, port));
  });
}
