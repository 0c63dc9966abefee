import { formatMac, type Ip, ipBytes, ipFromBytes } from "../../lib/address.ts";
import type { FdbEntry, Mac, Neighbor } from "../kernel.ts";
import { macBytes } from "../links/link.ts";
import { MessageWriter, readAttributes, readU8, readU16, readU32 } from "../netlink/attribute.ts";
import {
  type Message,
  NLM_F_APPEND,
  NLM_F_CREATE,
  NLM_F_EXCL,
  NLM_F_REPLACE,
  NLM_F_REQUEST,
} from "../netlink/netlink.ts";
import { AF } from "./address.ts";

/** Constants from linux/rtnetlink.h and linux/neighbour.h. */
const RTM_NEWNEIGH = 28;
const RTM_DELNEIGH = 29;
const RTM_GETNEIGH = 30;
const NDA_DST = 1;
const NDA_LLADDR = 2;
const NDA_IFINDEX = 8;
const NUD_REACHABLE = 0x02;
const NUD_FAILED = 0x20;
const NUD_NOARP = 0x40;
const NUD_PERMANENT = 0x80;
const NTF_USE = 0x01;
const NTF_SELF = 0x02;
const AF_BRIDGE = 7;
const NDMSG_LENGTH = 12;

type Verb = "add" | "append" | "replace" | "delete";

const VERB_FLAGS: Readonly<Record<Verb, number>> = {
  add: NLM_F_CREATE | NLM_F_EXCL,
  append: NLM_F_CREATE | NLM_F_APPEND,
  replace: NLM_F_CREATE | NLM_F_REPLACE,
  delete: 0,
};

function startMessage(verb: Verb, family: number, index: number, state: number, flags: number): MessageWriter {
  const writer = new MessageWriter(verb === "delete" ? RTM_DELNEIGH : RTM_NEWNEIGH, NLM_F_REQUEST | VERB_FLAGS[verb]);
  return writer.u8(family).u8(0).u16(0).u32(index).u16(state).u8(flags).u8(0);
}

/** Encodes `ip neighbor add|replace|delete` for a link index. */
export function encodeNeighborMessage(
  verb: Verb,
  index: number,
  { ip, mac, permanent }: Pick<Neighbor, "ip"> & Partial<Neighbor>,
): Uint8Array {
  const state = verb === "delete" ? 0 : permanent === true ? NUD_PERMANENT : NUD_REACHABLE;
  const writer = startMessage(verb, AF[ip.family], index, state, 0).attribute(NDA_DST, ipBytes(ip));
  if (mac !== undefined) writer.attribute(NDA_LLADDR, macBytes(mac));
  return writer.finish();
}

/** Encodes `bridge fdb add|append|replace|delete MAC dev VXLAN dst REMOTE self permanent`. */
export function encodeFdbMessage(verb: Verb, index: number, { mac, remote }: FdbEntry): Uint8Array {
  return startMessage(verb, AF_BRIDGE, index, NUD_NOARP | NUD_PERMANENT, NTF_SELF)
    .attribute(NDA_LLADDR, macBytes(mac))
    .attribute(NDA_DST, ipBytes(remote))
    .finish();
}

/** Encodes `ip neighbor show dev …`. Family 0 selects both IPv4 and IPv6. */
export function encodeNeighborDump(index: number): Uint8Array {
  return encodeDump(0, index);
}

/**
 * Encodes `bridge fdb show dev …`. Without strict checking, the kernel expects struct ifinfomsg instead of struct ndmsg,
 * and may log a warning for each request in the other format.
 */
export function encodeFdbDump(index: number, isStrict: boolean): Uint8Array {
  if (isStrict) return encodeDump(AF_BRIDGE, index);
  return new MessageWriter(RTM_GETNEIGH, NLM_F_REQUEST).u8(AF_BRIDGE).u8(0).u16(0).u32(index).u32(0).u32(0).finish();
}

function encodeDump(family: number, index: number): Uint8Array {
  const writer = new MessageWriter(RTM_GETNEIGH, NLM_F_REQUEST);
  return writer.u8(family).u8(0).u16(0).u32(0).u16(0).u8(0).u8(0).attributeU32(NDA_IFINDEX, index).finish();
}

/** Returns the link index in a neighbor or FDB notification, or undefined for other messages. */
export function linkOfNeighbor({ type, payload }: Message): number | undefined {
  return type >= RTM_NEWNEIGH && type <= RTM_GETNEIGH ? readU32(payload, 4) : undefined;
}

/** Returns true if a neighbor notification concerns an IP multicast group, and not a host or an FDB entry. */
export function isGroupNeighbor({ payload }: Message): boolean {
  const family = readU8(payload, 0);
  const [first = 0] = readAttributes(payload, NDMSG_LENGTH).get(NDA_DST) ?? [];
  return family === AF[6] ? first === 0xff : family === AF[4] && first >> 4 === 0xe;
}

/** Decodes a resolved neighbor on link `index`. Skips other links and incomplete or NOARP entries. */
export function decodeNeighbor({ payload }: Message, index: number): Omit<Neighbor, "dev"> | undefined {
  const family = readU8(payload, 0);
  if ((family !== AF[4] && family !== AF[6]) || readU32(payload, 4) !== index) return undefined;
  const attributes = readAttributes(payload, NDMSG_LENGTH);
  const ip = attributes.get(NDA_DST);
  const mac = attributes.get(NDA_LLADDR);
  const state = readU16(payload, 8);
  if (ip === undefined || mac === undefined || state === NUD_NOARP) return undefined;
  return { ip: ipFromBytes(ip), mac: formatMac(mac), permanent: (state & NUD_PERMANENT) !== 0 };
}

/** Decodes an FDB entry on link `index`. Skips other links and entries without a remote endpoint. */
export function decodeFdb({ payload }: Message, index: number): Omit<FdbEntry, "dev"> | undefined {
  if (readU8(payload, 0) !== AF_BRIDGE || readU32(payload, 4) !== index) return undefined;
  const attributes = readAttributes(payload, NDMSG_LENGTH);
  const remote = attributes.get(NDA_DST);
  const mac = attributes.get(NDA_LLADDR);
  if (remote === undefined || mac === undefined) return undefined;
  return { mac: formatMac(mac), remote: ipFromBytes(remote) };
}

/** Encodes `ip neighbor add … use`, which starts a resolution. It would make a permanent entry dynamic. */
export function encodeNeighborUse(index: number, ip: Ip): Uint8Array {
  return startMessage("replace", AF[ip.family], index, 0, NTF_USE).attribute(NDA_DST, ipBytes(ip)).finish();
}

export interface Resolution {
  readonly ip: Ip;
  /** `resolved` includes static entries, and all addresses on a link without ARP. A stale entry is `pending`. */
  readonly state: "resolved" | "failed" | "pending";
  readonly mac: Mac | undefined;
}

/** Decodes a neighbor on link `index` in any state. */
export function decodeResolution({ payload }: Message, index: number): Resolution | undefined {
  const attributes = readAttributes(payload, NDMSG_LENGTH);
  const [ip, mac, flags] = [attributes.get(NDA_DST), attributes.get(NDA_LLADDR), readU16(payload, 8)];
  if (readU32(payload, 4) !== index || ip === undefined) return undefined;
  const unresolved = (flags & NUD_FAILED) === 0 ? "pending" : "failed";
  const state = (flags & (NUD_REACHABLE | NUD_NOARP | NUD_PERMANENT)) === 0 ? unresolved : "resolved";
  return { ip: ipFromBytes(ip), state, mac: mac?.length === 6 ? formatMac(mac) : undefined };
}
