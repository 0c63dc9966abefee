import type { Family, Ip } from "../lib/address.ts";
import { systemClock } from "../lib/clock.ts";
import { AF } from "./address.ts";
import { isReady, readSocketError } from "./connect.ts";
import { readLocalPort } from "./datagram.ts";
import { errnoName } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";
import { encodeSocketAddress, IPPROTO, MSG, SO, SOCK, SOL_SOCKET } from "./socket.ts";

/** The socket type and protocol. The last three are raw sockets, and a `syn` socket receives whole TCP packets. */
const KINDS = { tcp: [1, 0], udp: [2, 0], syn: [3, 6], icmp: [3, 1], icmp6: [3, 58] } as const;
const TCP_DEFER_ACCEPT = 9;
const TCP_INFO = 11;
const TCP_CLOSE = 7;
/** The level, and the options IP_MTU_DISCOVER and IP_MTU, of each family. */
const IP_OPTIONS = { 4: { level: 0, discover: 10, mtu: 14 }, 6: { level: 41, discover: 23, mtu: 24 } } as const;
const PMTUDISC_DO = new Uint8Array(Int32Array.of(2).buffer);
const EAGAIN = 11;
const EINPROGRESS = 115;
const ENABLED = new Uint8Array(Int32Array.of(1).buffer);
const NO_LINGER = new Uint8Array(Int32Array.of(1, 0).buffer);
const MAX_READ_BYTES = 65_536;
const MIN_POLL_INTERVAL_MS = 2;

/** The result of an operation that timed out. Other failures are errno names. */
export const NO_ANSWER = "no answer";

export type SocketKind = keyof typeof KINDS;

export interface ProbeFlow {
  readonly source: Ip;
  readonly sourcePort: number;
  readonly destination: Ip;
  readonly port: number;
}

/** A byte count, which is 0 if the call would block, or an errno name. */
export type Transfer = number | string;

/** A nonblocking socket that is bound before it connects, so that a capture can select its packets by source port. */
export class ClientSocket {
  readonly protocol: SocketKind;
  readonly #fd: number;
  readonly #family: Family;
  #connectError: string | undefined;

  private constructor(protocol: SocketKind, source: Ip, port: number, isRecurring: boolean) {
    const tried = `open an IPv${source.family} ${protocol} socket`;
    const [type, number] = KINDS[protocol];
    this.protocol = protocol;
    this.#family = source.family;
    this.#fd = systemCall(tried, "socket", AF[source.family], type | SOCK.NONBLOCK | SOCK.CLOEXEC, number);
    try {
      if (isRecurring) this.#setOption(SOL_SOCKET, SO.REUSEADDR, ENABLED);
      if (isRecurring && protocol === "tcp") this.#setOption(SOL_SOCKET, SO.LINGER, NO_LINGER);
      const address = encodeSocketAddress(source, port);
      systemCall(tried, "bind", this.#fd, address, address.length);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Opens a socket in the current network namespace. If `port` is 0, the kernel chooses one. Throws a NetError. */
  static open(protocol: "tcp" | "udp", family: Family, port = 0): ClientSocket {
    return new ClientSocket(protocol, { family, value: 0n }, port, false);
  }

  /**
   * Opens a socket for a recurring probe and starts to connect. A TCP socket closes with a reset, which leaves no state
   * in TIME_WAIT. Throws a NetError if the socket cannot be created or bound.
   */
  static dial(protocol: SocketKind, { source, sourcePort, destination, port }: ProbeFlow): ClientSocket {
    const socket = new ClientSocket(protocol, source, sourcePort, true);
    const errno = socket.#beginConnect(destination, port);
    if (errno !== 0 && errno !== EINPROGRESS) socket.#connectError = errnoName(errno);
    return socket;
  }

  /** The source port. */
  get port(): number {
    return readLocalPort(this.#fd);
  }

  /** Returns `connected`, {@link NO_ANSWER} or an errno name. A UDP socket sends nothing and returns immediately. */
  async connect(ip: Ip, port: number, limitMs: number): Promise<string> {
    const started = this.#beginConnect(ip, port);
    const errno =
      started === EINPROGRESS
        ? await poll(limitMs, () => (isReady(this.#fd) ? readSocketError(this.#fd) : undefined))
        : started;
    if (errno === undefined) return NO_ANSWER;
    return errno === 0 ? "connected" : errnoName(errno);
  }

  /** Sends without waiting. A TCP socket accepts no data until it is connected. */
  write(bytes: Uint8Array): Transfer {
    if (this.#connectError !== undefined) return this.#connectError;
    return toTransfer(trySystemCall("sendto", this.#fd, bytes, bytes.length, MSG.NOSIGNAL, null));
  }

  /** Receives without waiting. Returns `EOF` if the other end has closed the connection. */
  read(buffer: Uint8Array): Transfer {
    const result = trySystemCall("read", this.#fd, buffer, buffer.length);
    return result === 0 ? "EOF" : toTransfer(result);
  }

  /** Sends a message that fits in the send buffer. Returns an errno name if the kernel rejects the message. */
  send(message: Uint8Array): string | undefined {
    const sent = this.write(message);
    return typeof sent === "string" ? sent : undefined;
  }

  /** Returns the next datagram or stream data, {@link NO_ANSWER} or an errno name. A closed stream returns no bytes. */
  async receive(limitMs: number): Promise<Uint8Array | string> {
    const buffer = new Uint8Array(MAX_READ_BYTES);
    const result = await poll(limitMs, () => this.read(buffer) || undefined);
    if (result === "EOF") return new Uint8Array(0);
    return typeof result === "number" ? buffer.slice(0, result) : (result ?? NO_ANSWER);
  }

  /**
   * Delays the last packet of the TCP handshake by 200 ms. If the socket closes before then, the server gets a reset
   * instead, and its program accepts no connection.
   */
  withholdAck(): void {
    this.#setOption(IPPROTO.TCP, TCP_DEFER_ACCEPT, ENABLED);
    this.#setOption(SOL_SOCKET, SO.LINGER, NO_LINGER);
  }

  forbidFragments(): void {
    const { level, discover } = IP_OPTIONS[this.#family];
    this.#setOption(level, discover, PMTUDISC_DO);
  }

  /** Returns undefined if the socket has no route. */
  readPathMtu(): number | undefined {
    const { level, mtu } = IP_OPTIONS[this.#family];
    return this.#readOption(level, mtu, 4).getInt32(0, true) || undefined;
  }

  /** `isWaiting` is true while sent data is not acknowledged. */
  readTcpState(): { readonly segmentBytes: number; readonly isWaiting: boolean } {
    // struct tcp_info, up to tcpi_unacked
    const info = this.#readOption(IPPROTO.TCP, TCP_INFO, 28);
    const isWaiting = info.getUint8(0) !== TCP_CLOSE && info.getUint32(24, true) > 0;
    return { segmentBytes: info.getUint32(16, true), isWaiting };
  }

  close(): void {
    trySystemCall("close", this.#fd);
  }

  #setOption(level: number, name: number, value: Uint8Array): void {
    trySystemCall("setsockopt", this.#fd, level, name, value, value.length);
  }

  /** Returns zeros if the option is unavailable. */
  #readOption(level: number, name: number, bytes: number): DataView {
    const value = new Uint8Array(new ArrayBuffer(bytes));
    trySystemCall("getsockopt", this.#fd, level, name, value, new Uint8Array(Uint32Array.of(bytes).buffer));
    return new DataView(value.buffer);
  }

  /** Returns an errno, or 0. */
  #beginConnect(ip: Ip, port: number): number {
    const address = encodeSocketAddress(ip, port);
    return -trySystemCall("connect", this.#fd, address, address.length);
  }
}

function toTransfer(result: number): Transfer {
  if (result >= 0) return result;
  return result === -EAGAIN ? 0 : errnoName(-result);
}

/** The interval grows to a tenth of the elapsed time, because slow operations rarely succeed. */
async function poll<T>(limitMs: number, check: () => T | undefined): Promise<T | undefined> {
  for (let elapsedMs = 0; ; ) {
    const result = check();
    if (result !== undefined || elapsedMs >= limitMs) return result;
    const start = systemClock.monotonic();
    await Bun.sleep(Math.max(MIN_POLL_INTERVAL_MS, elapsedMs / 10));
    // The servers of self-tests run in this process, so a single pause of the process must not use up the limit.
    elapsedMs += Math.min(systemClock.monotonic() - start, limitMs / 4);
  }
}
