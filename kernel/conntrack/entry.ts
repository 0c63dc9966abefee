import { ignoreErrno } from "../../lib/error.ts";
import { type Attributes, MessageWriter, readAttributes, readU8, readU16Network } from "../netlink/attribute.ts";
import { type Netlink, NLM_F_REQUEST } from "../netlink/netlink.ts";
import { AF } from "../routing/address.ts";
import {
  decodeTuple,
  type Enter,
  IPCTNL_MSG_CT_GET,
  messageAttributes,
  openOnDemand,
  type Tuple,
  writeTuple,
} from "./linux.ts";

/** Constants from linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h and nf_conntrack_tcp.h. */
const CTA = { original: 1, reply: 2, status: 3, protocolInfo: 4, helper: 5, timeout: 7 } as const;
const TCP_INFO = { tcp: 1, state: 1, originalFlags: 4, replyFlags: 5 } as const;
const EMPTY = new Uint8Array();

export const CONNTRACK_STATUS = {
  seenReply: 0x2,
  destinationNat: 0x20,
  sequenceAdjustment: 0x40,
  fixedTimeout: 0x400,
  flowtable: 0x4000,
} as const;
export const TCP_FLAG = { windowScale: 0x01, liberal: 0x08, unacknowledged: 0x10, maxAckSet: 0x20 } as const;
/** Indexed by the kernel's state number, and named like the `nf_conntrack_tcp_timeout_*` sysctls. */
const TCP_STATES = [
  "close",
  "syn_sent",
  "syn_recv",
  "established",
  "fin_wait",
  "close_wait",
  "last_ack",
  "time_wait",
  "close",
  "syn_sent",
] as const;
export type TcpState = (typeof TCP_STATES)[number];

export interface ConntrackEntry {
  readonly original: Tuple;
  readonly reply: Tuple;
  /** Bits of {@link CONNTRACK_STATUS}. */
  readonly status: number;
  readonly hasHelper: boolean;
  /** The remaining lifetime. */
  readonly timeoutSeconds: number;
  /** `flags` holds the {@link TCP_FLAG} bits of the original and the reply direction. */
  readonly tcp?: { readonly state: TcpState; readonly flags: readonly [number, number] };
}

/** Reads single entries of the default conntrack zone. */
export interface ConntrackReader {
  /** Finds the entry that has `tuple` as its original or its reply tuple. */
  get(tuple: Tuple): ConntrackEntry | undefined;
  close(): void;
}

/** Reads the namespace that `enter` switches to. */
export function openConntrackReader(enter: Enter): ConntrackReader {
  const { socket, close } = openOnDemand(enter);
  return { get: (tuple) => readEntry(socket(), tuple), close };
}

export function readEntry(socket: Netlink, tuple: Tuple): ConntrackEntry | undefined {
  const request = {
    message: startRequest(IPCTNL_MSG_CT_GET, tuple).finish(),
    tried: () => "read a tracked connection",
  };
  return ignoreErrno(["ENOENT"], () => socket.get(request, (reply) => decodeEntry(messageAttributes(reply))));
}

/** Returns the reply direction of the current namespace's entry for `tuple`, or undefined if there is none. */
export function readReplyTuple(tuple: Tuple): Tuple | undefined {
  const entries = openConntrackReader((action) => action());
  try {
    return entries.get(tuple)?.reply;
  } finally {
    entries.close();
  }
}

/** Starts a request for the entry that has `tuple`. */
export function startRequest(type: number, tuple: Tuple, flags = 0): MessageWriter {
  const writer = new MessageWriter(type, NLM_F_REQUEST | flags).u8(AF[tuple.source.family]).u8(0).u16(0);
  writeTuple(writer, CTA.original, tuple);
  return writer;
}

function decodeEntry(attributes: Attributes): ConntrackEntry | undefined {
  const [original, reply] = [decodeTuple(attributes.get(CTA.original)), decodeTuple(attributes.get(CTA.reply))];
  if (original === undefined || reply === undefined) return undefined;
  const readNumber = (type: number): number => {
    const bytes = attributes.get(type);
    return bytes === undefined ? 0 : readU16Network(bytes) * 0x1_00_00 + readU16Network(bytes, 2);
  };
  const tcp = readAttributes(readAttributes(attributes.get(CTA.protocolInfo) ?? EMPTY).get(TCP_INFO.tcp) ?? EMPTY);
  const state = tcp.get(TCP_INFO.state);
  const flags = [tcp.get(TCP_INFO.originalFlags)?.[0] ?? 0, tcp.get(TCP_INFO.replyFlags)?.[0] ?? 0] as const;
  return {
    original,
    reply,
    status: readNumber(CTA.status),
    hasHelper: attributes.has(CTA.helper),
    timeoutSeconds: readNumber(CTA.timeout),
    ...(state && { tcp: { state: TCP_STATES[readU8(state)] ?? "close", flags } }),
  };
}
