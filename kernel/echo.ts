import { type Ip, ipFromBytes } from "../lib/address.ts";
import { cString } from "../lib/bytes.ts";
import { trySendDatagram } from "./datagram.ts";
import { errnoName } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";
import { AF_INET, encodeSocketAddress, IPPROTO, SO, SOCK, SOL_SOCKET } from "./socket.ts";
import { TimestampedReader } from "./timestamped-reader.ts";

const IP_MTU_DISCOVER = 10;
/** Sets the DF bit and ignores the cached path MTU (IP_PMTUDISC_PROBE). */
const IP_PMTUDISC_PROBE = 3;

/** ICMP message types (RFC 792). */
const REPLY = 0;
const REQUEST = 8;
const ICMP_HEADER = 8;
export const IP_HEADER = 20;
/** Enough for the headers and `content`. The rest of a large packet is padding. */
const RECEIVE_BYTES = 256;

/** A received ICMP echo packet. */
export interface Echo {
  readonly type: "request" | "reply";
  readonly from: Ip;
  readonly identifier: number;
  /** The ICMP payload, truncated for large packets. */
  readonly content: Uint8Array;
  /** Local receive time in fractional Unix milliseconds. */
  readonly at: number;
}

/**
 * A raw ICMP socket bound to one IPv4 address in the namespace where it was opened. The socket sends echo requests and
 * receives the replies. It also receives a copy of each incoming echo request, which the kernel answers.
 */
export class EchoSocket {
  readonly #fd: number;
  readonly #reader = new TimestampedReader(RECEIVE_BYTES);

  private constructor(fd: number) {
    this.#fd = fd;
  }

  /**
   * Throws a NetError, such as EADDRNOTAVAIL if `from` is not a local address. With `dev`, the socket sends through
   * that link regardless of the routes, and receives only from that link.
   */
  static open(from: Ip, dev?: string): EchoSocket {
    const tried = "send pings";
    const fd = openProbeSocket(tried, IPPROTO.ICMP, from, (socket) => {
      if (dev !== undefined)
        systemCall(tried, "setsockopt", socket, SOL_SOCKET, SO.BINDTODEVICE, cString(dev), dev.length + 1);
    });
    return new EchoSocket(fd);
  }

  /**
   * Sends an echo request, zero-padded to an IP packet size of `bytes`. Returns undefined on success, or an errno name
   * such as EMSGSIZE if the packet exceeds the link MTU.
   */
  send(to: Ip, identifier: number, content: Uint8Array, bytes: number): string | undefined {
    const message = new Uint8Array(Math.max(ICMP_HEADER + content.length, bytes - IP_HEADER));
    message[0] = REQUEST;
    const view = new DataView(message.buffer);
    view.setUint16(4, identifier);
    message.set(content, ICMP_HEADER);
    view.setUint16(2, checksum(message));
    const result = trySendDatagram(this.#fd, message, encodeSocketAddress(to));
    return result < 0 ? errnoName(-result) : undefined;
  }

  /** Returns the echo packets received since the last call. */
  receive(): Echo[] {
    const echoes: Echo[] = [];
    while (this.#reader.read(this.#fd)) {
      const echo = decodeEcho(this.#reader.packet, this.#reader.at);
      if (echo !== undefined) echoes.push(echo);
    }
    return echoes;
  }

  close(): void {
    trySystemCall("close", this.#fd);
  }
}

/** Opens a raw IPv4 socket whose packets are never fragmented. `configure` runs before the socket is bound. */
export function openProbeSocket(tried: string, protocol: number, from: Ip, configure: (fd: number) => void): number {
  const fd = systemCall(tried, "socket", AF_INET, SOCK.RAW | SOCK.CLOEXEC, protocol);
  try {
    systemCall(tried, "setsockopt", fd, IPPROTO.IP, IP_MTU_DISCOVER, encodeInteger(IP_PMTUDISC_PROBE), 4);
    systemCall(tried, "setsockopt", fd, SOL_SOCKET, SO.TIMESTAMPNS, encodeInteger(1), 4);
    configure(fd);
    const address = encodeSocketAddress(from);
    systemCall(tried, "bind", fd, address, address.length);
    return fd;
  } catch (error) {
    trySystemCall("close", fd);
    throw error;
  }
}

function encodeInteger(value: number): Uint8Array {
  return new Uint8Array(Int32Array.of(value).buffer);
}

function decodeEcho(packet: Uint8Array, at: number): Echo | undefined {
  const start = ((packet[0] ?? 0) & 0xf) * 4;
  const type = packet[start];
  if (type !== REPLY && type !== REQUEST) return undefined;
  const identifier = ((packet[start + 4] ?? 0) << 8) | (packet[start + 5] ?? 0);
  const content = packet.slice(start + ICMP_HEADER);
  const from = ipFromBytes(packet.subarray(12, 16));
  return { type: type === REPLY ? "reply" : "request", from, identifier, content, at };
}

/** Computes the Internet checksum (RFC 1071). */
export function checksum(message: Uint8Array): number {
  let sum = 0;
  for (let index = 0; index < message.length; index += 2)
    sum += ((message[index] ?? 0) << 8) | (message[index + 1] ?? 0);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  return ~sum & 0xffff;
}
