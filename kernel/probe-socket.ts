import { type Ip, ipBytes } from "../lib/address.ts";
import { encodeSocketAddress } from "./connect.ts";
import { checksum } from "./echo.ts";
import { errnoName } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";

const AF = { 4: 2, 6: 10 } as const;
/** The socket type and protocol. */
const KINDS = { tcp: [1, 0], udp: [2, 0], syn: [3, 6] } as const;
const SOCK_NONBLOCK = 0o4000;
const SOCK_CLOEXEC = 0o2000000;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const SO_LINGER = 13;
const MSG_NOSIGNAL = 0x4000;
const EAGAIN = 11;
const EINPROGRESS = 115;
const ENABLED = new Uint8Array(Int32Array.of(1).buffer);
const NO_LINGER = new Uint8Array(Int32Array.of(1, 0).buffer);
const TCP_HEADER_BYTES = 20;
const SYN = 0x02;

export interface ProbeFlow {
  readonly source: Ip;
  readonly sourcePort: number;
  readonly destination: Ip;
  readonly port: number;
}

/** A byte count, which is 0 if the call would block, or an errno name. */
export type Transfer = number | string;

/**
 * A nonblocking client socket for one probe. A `syn` socket is a raw IPv4 socket that receives whole TCP packets. A TCP
 * socket closes with a reset, which leaves no state in TIME_WAIT.
 */
export class ProbeSocket {
  readonly #fd: number;
  readonly #connectError: string | undefined;

  /** Opens the socket in the current network namespace. Throws a NetError if it cannot be created or bound. */
  constructor(kind: keyof typeof KINDS, { source, sourcePort, destination, port }: ProbeFlow) {
    const family = AF[destination.family];
    const [type, protocol] = KINDS[kind];
    this.#fd = systemCall("open a probe socket", "socket", family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, protocol);
    try {
      trySystemCall("setsockopt", this.#fd, SOL_SOCKET, SO_REUSEADDR, ENABLED, ENABLED.length);
      if (kind === "tcp") trySystemCall("setsockopt", this.#fd, SOL_SOCKET, SO_LINGER, NO_LINGER, NO_LINGER.length);
      const local = encodeSocketAddress(family, source, sourcePort);
      systemCall("bind a probe socket", "bind", this.#fd, local, local.length);
    } catch (error) {
      this.close();
      throw error;
    }
    const remote = encodeSocketAddress(family, destination, port);
    const errno = -trySystemCall("connect", this.#fd, remote, remote.length);
    this.#connectError = errno === 0 || errno === EINPROGRESS ? undefined : errnoName(errno);
  }

  /** A TCP socket accepts no data until it is connected. */
  send(bytes: Uint8Array): Transfer {
    if (this.#connectError !== undefined) return this.#connectError;
    return toTransfer(trySystemCall("sendto", this.#fd, bytes, bytes.length, MSG_NOSIGNAL, null));
  }

  /** Returns `EOF` if the other end has closed the connection. */
  receive(buffer: Uint8Array): Transfer {
    const result = trySystemCall("read", this.#fd, buffer, buffer.length);
    return result === 0 ? "EOF" : toTransfer(result);
  }

  close(): void {
    trySystemCall("close", this.#fd);
  }
}

function toTransfer(result: number): Transfer {
  if (result >= 0) return result;
  return result === -EAGAIN ? 0 : errnoName(-result);
}

/** Builds the TCP header of a connection request over IPv4. */
export function encodeSyn({ source, sourcePort, destination, port }: ProbeFlow, sequence: number): Uint8Array {
  const pseudoHeader = [...ipBytes(source), ...ipBytes(destination), 0, 6, 0, TCP_HEADER_BYTES];
  const bytes = new Uint8Array(pseudoHeader.length + TCP_HEADER_BYTES);
  bytes.set(pseudoHeader);
  const header = new DataView(bytes.buffer, pseudoHeader.length);
  header.setUint16(0, sourcePort);
  header.setUint16(2, port);
  header.setUint32(4, sequence);
  header.setUint8(12, (TCP_HEADER_BYTES / 4) << 4);
  header.setUint8(13, SYN);
  header.setUint16(14, 0xffff);
  header.setUint16(16, checksum(bytes));
  return bytes.subarray(pseudoHeader.length);
}

/** Returns true if an IPv4 packet from the flow's destination is a TCP segment of that flow. */
export function isReplyTo({ sourcePort, port }: ProbeFlow, packet: Uint8Array): boolean {
  const offset = ((packet[0] ?? 0) & 0x0f) * 4;
  if (packet.length < offset + TCP_HEADER_BYTES) return false;
  const header = new DataView(packet.buffer, packet.byteOffset + offset);
  return header.getUint16(0) === port && header.getUint16(2) === sourcePort;
}
