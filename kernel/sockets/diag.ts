import { type Ip, ipBytes, ipFromBytes } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import { MessageWriter, readAttributes, readU8, readU16Network, readU32 } from "../netlink/attribute.ts";
import { type Message, Netlink, NLM_F_REQUEST, type Request } from "../netlink/netlink.ts";
import { AF_INET, AF_INET6 } from "./socket.ts";

type TcpRole = "client" | "server";

/** Offsets in struct tcp_info (linux/tcp.h). The last two exist since Linux 4.19. */
const ACKNOWLEDGED_AT = 120;
const UNSENT_AT = 144;
const SENT_AT = 200;
const RETRANSMITTED_AT = 208;

/** Constants from linux/netlink.h, linux/sock_diag.h and linux/inet_diag.h. */
const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
const SOCK_DESTROY = 21;
const INET_DIAG_REQ_BYTECODE = 1;
const INET_DIAG_BC_JMP = 1;
const INET_DIAG_BC_S_COND = 7;
const INET_DIAG_BC_D_COND = 8;
const PROTOCOL = { tcp: 6, udp: 17 } as const;
/**
 * All TCP states (net/tcp_states.h) except LISTEN (10) and TIME_WAIT (6). A socket in TIME_WAIT is already closed.
 * Connected UDP sockets are ESTABLISHED (1).
 */
const STATES = 0xfff & ~(1 << 10) & ~(1 << 6);
/** LISTEN for TCP. Unconnected UDP sockets are in state CLOSE. */
const LISTENING_STATES = { tcp: 1 << 10, udp: 1 << 7 } as const;
const TIME_WAIT = 6;
const ESTABLISHED_STATE = 1 << 1;
const INET_DIAG_INFO = 2;
const INET_DIAG_SKV6ONLY = 11;
const INET_DIAG_SKMEMINFO = 7;
/** The attribute that a dump of these states also requests. */
const EXTENSIONS: Readonly<Record<number, number>> = {
  [LISTENING_STATES.tcp]: 1 << (INET_DIAG_SKMEMINFO - 1),
  [ESTABLISHED_STATE]: 1 << (INET_DIAG_INFO - 1),
};
/** Offset of SK_MEMINFO_DROPS in INET_DIAG_SKMEMINFO. */
const DROPS_AT = 32;
/** Size of struct inet_diag_msg, which precedes the attributes. */
const MESSAGE_BYTES = 72;
/** Size of struct inet_diag_sockid and its offset in struct inet_diag_msg. */
const ID_BYTES = 48;
const ID_AT = 4;
/** Offsets in struct inet_diag_sockid. */
const PEER_PORT_AT = 2;
const COOKIE_AT = 40;
/** Offsets in struct inet_diag_msg. For a connection, the backlog is the data that the peer has not acknowledged. */
const QUEUED_AT = 56;
const BACKLOG_AT = 60;
const USER_AT = 64;
const INODE_AT = 68;
/** Maximum destinations in a filter, which must fit in one message. With more destinations, the dump is unfiltered. */
const DESTINATIONS_MAX = 128;

/** A peer that sockets are connected to. */
export interface Destination {
  readonly ip: Ip;
  readonly port: number;
}

/** A socket with a peer. */
export interface ConnectedSocket {
  readonly protocol: "tcp" | "udp";
  /** A unique socket ID that is never reused (SO_COOKIE). */
  readonly cookie: bigint;
  readonly family: number;
  /** The struct inet_diag_sockid that identifies the socket in requests. */
  readonly id: Uint8Array;
}

export interface EstablishedSocket {
  readonly protocol: "tcp" | "udp";
  readonly local: Destination;
  readonly peer: Destination;
  /** True if data waits to be sent or acknowledged. */
  readonly isSending: boolean;
  /** Only {@link SocketDiag.established} sets it, and only if the socket's counters reveal it. */
  readonly role?: TcpRole;
  /** True if another reading may reveal the role. */
  readonly isRoleUnclear?: true;
}

/** A listening TCP socket or an unconnected UDP socket. */
export interface ListeningSocket {
  readonly protocol: "tcp" | "udp";
  /** The local address, or all zeros for the wildcard address. */
  readonly ip: Ip;
  readonly port: number;
  /** True for an IPv6 socket that also accepts IPv4. */
  readonly isDual: boolean;
  /** Set for a TCP listener whose accept queue is full or that has ever dropped a connection. */
  readonly overflow?: { readonly backlog: number; readonly isFull: boolean; readonly drops: number };
}

/** Inspects sockets with sock_diag(7) in the network namespace where it was opened. */
export class SocketDiag {
  private constructor(private readonly netlink: Netlink) {}

  static open(): SocketDiag {
    return new SocketDiag(Netlink.open(NETLINK_SOCK_DIAG));
  }

  /**
   * Lists sockets that are connected or connecting to any of `destinations`. If `destinations` is too long to filter,
   * returns all connected sockets, so callers must always compare cookies.
   */
  connected(protocol: "tcp" | "udp", destinations: readonly Destination[]): ConnectedSocket[] {
    return this.#dumpConnected(protocol, destinations, decodeConnectedSocket);
  }

  /** Returns the owner's UID for each TCP socket that a process has connected to one of `destinations`. */
  ownersOfConnectionsTo(destinations: readonly Destination[]): number[] {
    const keyOf = ({ ip, port }: Destination): string => `${ip.family} ${ip.value} ${port}`;
    const wanted = new Set(destinations.map(keyOf));
    return this.#dumpConnected("tcp", destinations, (message) => {
      const isHeld = readU32(message.payload, INODE_AT) !== 0;
      const isWanted = isHeld && wanted.has(keyOf(decodeEstablishedSocket(message, "tcp").peer));
      return isWanted ? [readU32(message.payload, USER_AT)] : [];
    }).flat();
  }

  #dumpConnected<T>(
    protocol: "tcp" | "udp",
    destinations: readonly Destination[],
    decode: (message: Message, protocol: "tcp" | "udp") => T,
  ): T[] {
    if (destinations.length === 0) return [];
    const filter = destinations.length > DESTINATIONS_MAX ? undefined : buildDestinationFilter(destinations);
    // IPv6 sockets can be connected to IPv4-mapped addresses.
    const families = destinations.some(({ ip }) => ip.family === 4) ? [AF_INET, AF_INET6] : [AF_INET6];
    return families.flatMap((family) =>
      this.netlink.dump(
        {
          message: encodeRequest(SOCK_DIAG_BY_FAMILY, family, protocol, noId, filter),
          tried: () => `list ${protocol} sockets`,
        },
        (message) => decode(message, protocol),
      ),
    );
  }

  /**
   * Returns the UIDs that own TCP connections from `source` to `peerPort`. Excludes orphaned sockets, which the kernel
   * reports as owned by root.
   */
  owners(source: Destination, peerPort: number): number[] {
    const filter = buildSourceFilter(source);
    return (source.ip.family === 4 ? [AF_INET, AF_INET6] : [AF_INET6]).flatMap((family) =>
      this.netlink.dump(
        { message: encodeRequest(SOCK_DIAG_BY_FAMILY, family, "tcp", noId, filter), tried: () => "list tcp sockets" },
        (message) => decodeOwner(message, peerPort),
      ),
    );
  }

  /**
   * Returns the UID that owns the TCP connection from `source` to `peer`. Unlike {@link owners}, it does not scan the
   * kernel's table, but it misses sockets that are bound to a device or subject to NAT. Throws ENOENT in that case.
   */
  lookUpOwner(source: Destination, peer: Destination): number | undefined {
    const family = source.ip.family === 4 ? AF_INET : AF_INET6;
    const message = encodeRequest(SOCK_DIAG_BY_FAMILY, family, "tcp", encodeId(source, peer));
    return this.netlink.get({ message, tried: () => "look up a tcp socket" }, (reply) => decodeOwner(reply, peer.port));
  }

  /** Lists both ends of all established TCP connections and connected UDP sockets. */
  established(protocols: readonly ("tcp" | "udp")[] = ["tcp", "udp"]): EstablishedSocket[] {
    return this.#dumpAll(
      (protocol) => (protocols.includes(protocol) ? ESTABLISHED_STATE : 0),
      (message, protocol) => {
        const info = readAttributes(message.payload, MESSAGE_BYTES).get(INET_DIAG_INFO);
        const role = info && deduceRole(info, readU32(message.payload, BACKLOG_AT));
        const socket = decodeEstablishedSocket(message, protocol);
        return role === "unclear" ? { ...socket, isRoleUnclear: true } : { ...socket, ...(role && { role }) };
      },
    );
  }

  /** Lists the TCP sockets that have a peer, including those in TIME_WAIT. */
  tcpConnections(): (EstablishedSocket & { readonly isTimeWait: boolean })[] {
    return this.#dumpAll(
      (protocol) => (protocol === "tcp" ? STATES | (1 << TIME_WAIT) : 0),
      (message, protocol) => ({
        ...decodeEstablishedSocket(message, protocol),
        isTimeWait: readU8(message.payload, 1) === TIME_WAIT,
      }),
    );
  }

  /** Lists listening TCP sockets and unconnected UDP sockets. */
  listening(): ListeningSocket[] {
    return this.#dumpAll((protocol) => LISTENING_STATES[protocol], decodeListeningSocket);
  }

  /** Lists the TCP listeners on `port` whose accept queue is full, so that the kernel ignores new connections. */
  overflowing(port: number): (ListeningSocket & { readonly queued: number })[] {
    return this.#dumpAll(
      (protocol) => (protocol === "tcp" ? LISTENING_STATES.tcp : 0),
      (message, protocol) => ({
        ...decodeListeningSocket(message, protocol),
        queued: readU32(message.payload, QUEUED_AT),
        backlog: readU32(message.payload, BACKLOG_AT),
      }),
    ).filter((socket) => socket.port === port && socket.queued > socket.backlog);
  }

  #dumpAll<T>(
    statesOf: (protocol: "tcp" | "udp") => number,
    decode: (message: Message, protocol: "tcp" | "udp") => T,
  ): T[] {
    return (["tcp", "udp"] as const).flatMap((protocol) =>
      [AF_INET, AF_INET6].flatMap((family) =>
        this.netlink.dump(
          {
            message: encodeRequest(SOCK_DIAG_BY_FAMILY, family, protocol, noId, undefined, statesOf(protocol)),
            tried: () => `list ${protocol} sockets`,
          },
          (message) => decode(message, protocol),
        ),
      ),
    );
  }

  /**
   * Aborts connections and returns the count, ignoring sockets that are already closed. The owner gets ECONNABORTED,
   * and a TCP peer gets a reset. Requires CONFIG_INET_DIAG_DESTROY.
   */
  destroy(sockets: readonly ConnectedSocket[]): number {
    const requests = sockets.map(
      ({ family, protocol, id }): Request => ({
        message: encodeRequest(SOCK_DESTROY, family, protocol, id),
        tried: () => `abort the connection of a ${protocol} socket`,
      }),
    );
    let count = 0;
    for (const error of this.netlink.transact(requests)) {
      if (error === undefined) count++;
      else if (!hasErrno(error, "ENOENT")) throw error;
    }
    return count;
  }

  close(): void {
    this.netlink.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

const noId = new Uint8Array(ID_BYTES);

/** struct inet_diag_sockid: both ports, both addresses, the interface, and INET_DIAG_NOCOOKIE. */
function encodeId(source: Destination, peer: Destination): Uint8Array {
  const id = Buffer.alloc(ID_BYTES).fill(0xff, COOKIE_AT);
  id.writeUInt16BE(source.port);
  id.writeUInt16BE(peer.port, PEER_PORT_AT);
  id.set(ipBytes(source.ip), 4);
  id.set(ipBytes(peer.ip), 20);
  return id;
}

/** Returns undefined for an orphaned socket, and for a socket that is not connected to `peerPort`. */
function decodeOwner({ payload }: Message, peerPort: number): number | undefined {
  const isHeld = readU32(payload, INODE_AT) !== 0;
  return isHeld && readU16Network(payload, ID_AT + PEER_PORT_AT) === peerPort ? readU32(payload, USER_AT) : undefined;
}

/** struct inet_diag_req_v2: family, protocol, extensions, padding, states, id. */
function encodeRequest(
  type: number,
  family: number,
  protocol: "tcp" | "udp",
  id: Uint8Array,
  filter?: Uint8Array,
  states: number = STATES,
): Uint8Array {
  const writer = new MessageWriter(type, NLM_F_REQUEST)
    .u8(family)
    .u8(PROTOCOL[protocol])
    .u8(EXTENSIONS[states] ?? 0)
    .u8(0)
    .u32(states);
  for (let offset = 0; offset < ID_BYTES; offset += 4) writer.u32(readU32(id, offset));
  if (filter !== undefined) writer.attribute(INET_DIAG_REQ_BYTECODE, filter);
  return writer.finish();
}

/** struct inet_diag_msg: family, state, timer, retransmissions, id. */
function decodeConnectedSocket({ payload }: Message, protocol: "tcp" | "udp"): ConnectedSocket {
  const id = payload.slice(ID_AT, ID_AT + ID_BYTES);
  const cookie = BigInt(readU32(id, COOKIE_AT)) | (BigInt(readU32(id, COOKIE_AT + 4)) << 32n);
  return { protocol, cookie, family: readU8(payload), id };
}

/** Reports an IPv4 connection of an IPv6 socket with IPv4 addresses. */
function decodeEstablishedSocket({ payload }: Message, protocol: "tcp" | "udp"): EstablishedSocket {
  const readEnd = (portAt: number, addressAt: number): Destination => {
    const start = ID_AT + addressAt;
    const ip = ipFromBytes(payload.slice(start, start + (readU8(payload) === AF_INET ? 4 : 16)));
    const isMapped = ip.family === 6 && ip.value >> 32n === 0xffffn;
    const port = readU16Network(payload, ID_AT + portAt);
    return { ip: isMapped ? ipFromBytes(payload.slice(start + 12, start + 16)) : ip, port };
  };
  return {
    protocol,
    local: readEnd(0, 4),
    peer: readEnd(PEER_PORT_AT, 20),
    isSending: readU32(payload, BACKLOG_AT) > 0,
  };
}

function decodeListeningSocket({ payload }: Message, protocol: "tcp" | "udp"): ListeningSocket {
  const isIpv4 = readU8(payload) === AF_INET;
  const source = ID_AT + 4;
  const ip = ipFromBytes(payload.slice(source, source + (isIpv4 ? 4 : 16)));
  const attributes = readAttributes(payload, MESSAGE_BYTES);
  const v6Only = attributes.get(INET_DIAG_SKV6ONLY);
  const socket = {
    protocol,
    ip,
    port: readU16Network(payload, ID_AT),
    isDual: v6Only !== undefined && readU8(v6Only) === 0,
  };
  const memory = attributes.get(INET_DIAG_SKMEMINFO);
  if (memory === undefined) return socket;
  const backlog = readU32(payload, BACKLOG_AT);
  const overflow = { backlog, isFull: readU32(payload, QUEUED_AT) > backlog, drops: readU32(memory, DROPS_AT) };
  return overflow.isFull || overflow.drops > 0 ? { ...socket, overflow } : socket;
}

/**
 * Builds inet_diag bytecode that matches any of `destinations`. Each instruction advances by `yes` or `no` bytes.
 * Landing exactly at the end accepts the socket, and landing four bytes past the end rejects the socket. The `yes`
 * field has only 8 bits and cannot reach the end of a long filter. A match therefore advances to a jump instruction,
 * which holds the distance to the end in its 16-bit `no` field. Exported for tests.
 */
export function buildDestinationFilter(destinations: readonly Destination[]): Uint8Array {
  const conditions = destinations.map(encodeCondition);
  const JUMP = 4;
  const total = conditions.reduce((sum, condition) => sum + condition.length + JUMP, 0) - JUMP;
  const filter = new Uint8Array(total);
  const view = new DataView(filter.buffer);
  let offset = 0;
  for (const [index, condition] of conditions.entries()) {
    const last = index === conditions.length - 1;
    filter.set(condition, offset);
    view.setUint8(offset, INET_DIAG_BC_D_COND);
    view.setUint8(offset + 1, condition.length);
    view.setUint16(offset + 2, condition.length + JUMP, true);
    offset += condition.length;
    if (last) break;
    view.setUint8(offset, INET_DIAG_BC_JMP);
    view.setUint8(offset + 1, JUMP);
    view.setUint16(offset + 2, total - offset, true);
    offset += JUMP;
  }
  return filter;
}

/** Builds inet_diag bytecode that matches one source address and port. */
function buildSourceFilter(source: Destination): Uint8Array {
  const condition = encodeCondition(source);
  const view = new DataView(condition.buffer);
  view.setUint8(0, INET_DIAG_BC_S_COND);
  view.setUint8(1, condition.length);
  view.setUint16(2, condition.length + 4, true);
  return condition;
}

/**
 * Encodes a blank struct inet_diag_bc_op followed by struct inet_diag_hostcond: family, prefix length, port in host
 * byte order, and address.
 */
function encodeCondition({ ip, port }: Destination): Uint8Array {
  const address = ipBytes(ip);
  const bytes = new Uint8Array(12 + address.length);
  bytes[4] = ip.family === 4 ? AF_INET : AF_INET6;
  bytes[5] = 8 * address.length;
  new DataView(bytes.buffer).setUint32(8, port, true);
  bytes.set(address, 12);
  return bytes;
}

/**
 * Tells whether an established socket was connected or accepted. The kernel keeps no such flag, but only a client's SYN
 * counts as an acknowledged byte. `queued` is the data that has not been acknowledged, whether it was sent or not.
 * Returns `unclear` if the counters do not add up: they may have changed while the kernel read them, and a segment
 * that the host has dropped counts as sent twice. Returns undefined if the kernel lacks the counters.
 */
function deduceRole(info: Uint8Array, queued: number): TcpRole | "unclear" | undefined {
  if (info.length < RETRANSMITTED_AT + 8) return undefined;
  // The lower halves of the 64-bit counters suffice for a difference.
  const sequenceSpace = readU32(info, ACKNOWLEDGED_AT) + queued - readU32(info, UNSENT_AT);
  const data = readU32(info, SENT_AT) - readU32(info, RETRANSMITTED_AT);
  const surplus = (sequenceSpace - data) | 0;
  if (surplus === 0) return "server";
  return surplus === 1 ? "client" : "unclear";
}
