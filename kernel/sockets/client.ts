import { type Family, formatIp, type Ip } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { AF } from "../routing/address.ts";
import { errnoName } from "../system/errno.ts";
import { trySystemCall } from "../system/ffi.ts";
import { readLocalPort } from "./datagram.ts";
import { bindSocket, EINPROGRESS, openSocket, readOption, tryConnect, trySetOption } from "./options.ts";
import { IPPROTO, MSG, SO, SOCK, SOL_SOCKET } from "./socket.ts";

/** The socket type and protocol. The last three are raw sockets, and a `syn` socket receives whole TCP packets. */
const KINDS = { tcp: [1, 0], udp: [2, 0], syn: [3, 6], icmp: [3, 1], icmp6: [3, 58] } as const;
const TCP_DEFER_ACCEPT = 9;
const TCP_INFO = 11;
const TCP_CLOSE = 7;
/** The level, and the options IP_MTU_DISCOVER and IP_MTU, of each family. */
const IP_OPTIONS = { 4: { level: 0, discover: 10, mtu: 14 }, 6: { level: 41, discover: 23, mtu: 24 } } as const;
const PMTUDISC_DO = 2;
const EAGAIN = 11;
const POLLOUT = 4;
const NO_LINGER = new Uint8Array(Int32Array.of(1, 0).buffer);
const MAX_READ_BYTES = 65_536;
const MIN_POLL_INTERVAL_MS = 2;

/** The result of an operation that timed out. It appears in JSON output. Other failures are errno names. */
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

/** The nonblocking socket of a connection probe. */
export class ClientSocket implements Disposable {
  readonly protocol: SocketKind;
  readonly #fd: number;
  readonly #family: Family;
  /** The errno of the connection attempt, or 0. */
  #connectErrno = 0;

  private constructor(protocol: SocketKind, family: Family, tried: string, configure: (fd: number) => void = () => {}) {
    const [type, number] = KINDS[protocol];
    this.protocol = protocol;
    this.#family = family;
    this.#fd = openSocket(tried, AF[family], type | SOCK.NONBLOCK, number, configure);
  }

  /**
   * Opens and binds a socket in the current network namespace, so that a capture can select its packets by source port.
   * If `port` is 0, the kernel chooses one. Throws a NetError.
   */
  static open(protocol: "tcp" | "udp", family: Family, port = 0): ClientSocket {
    const tried = `open an IPv${family} ${protocol} socket`;
    return new ClientSocket(protocol, family, tried, (fd) => bindSocket(tried, fd, { family, value: 0n }, port));
  }

  /**
   * Starts a TCP connection without binding first, so that it can share its source port like an ordinary client. Throws
   * a NetError if the socket cannot be created.
   */
  static beginConnect(ip: Ip, port: number): ClientSocket {
    return new ClientSocket("tcp", ip.family, `connect to ${formatIp(ip)} port ${port}`).#start(ip, port);
  }

  /**
   * Opens a socket for a recurring probe and starts to connect. A TCP socket closes with a reset, which leaves no state
   * in TIME_WAIT. Throws a NetError if the socket cannot be created or bound.
   */
  static dial(protocol: SocketKind, { source, sourcePort, destination, port }: ProbeFlow): ClientSocket {
    const tried = `open an IPv${source.family} ${protocol} socket`;
    const socket = new ClientSocket(protocol, source.family, tried, (fd) => {
      trySetOption(fd, SOL_SOCKET, SO.REUSEADDR, 1);
      if (protocol === "tcp") trySetOption(fd, SOL_SOCKET, SO.LINGER, NO_LINGER);
      bindSocket(tried, fd, source, sourcePort);
    });
    return socket.#start(destination, port);
  }

  /** The source port. */
  get port(): number {
    return readLocalPort(this.#fd);
  }

  /** Returns `connected`, {@link NO_ANSWER} or an errno name. A UDP socket sends nothing and returns immediately. */
  connect(ip: Ip, port: number, limitMs: number): Promise<string> {
    return this.#start(ip, port).waitForOutcome(limitMs);
  }

  /** Returns `connected`, an errno name, or undefined while the connection attempt is in progress. */
  outcome(): string | undefined {
    if (this.#connectErrno === EINPROGRESS) {
      const error = isWritable(this.#fd) ? readOption(this.#fd, SOL_SOCKET, SO.ERROR, 4) : undefined;
      if (error === undefined) return undefined;
      this.#connectErrno = error.getInt32(0, true);
    }
    return this.#connectErrno === 0 ? "connected" : errnoName(this.#connectErrno);
  }

  async waitForOutcome(limitMs: number): Promise<string> {
    return (await poll(limitMs, () => this.outcome())) ?? NO_ANSWER;
  }

  /** Sends without waiting. A TCP socket accepts no data until it is connected. */
  write(bytes: Uint8Array): Transfer {
    if (this.#connectErrno !== 0 && this.#connectErrno !== EINPROGRESS) return errnoName(this.#connectErrno);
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
    trySetOption(this.#fd, IPPROTO.TCP, TCP_DEFER_ACCEPT, 1);
    trySetOption(this.#fd, SOL_SOCKET, SO.LINGER, NO_LINGER);
  }

  forbidFragments(): void {
    const { level, discover } = IP_OPTIONS[this.#family];
    trySetOption(this.#fd, level, discover, PMTUDISC_DO);
  }

  /** Returns undefined if the socket has no route. */
  readPathMtu(): number | undefined {
    const { level, mtu } = IP_OPTIONS[this.#family];
    return readOption(this.#fd, level, mtu, 4)?.getInt32(0, true) || undefined;
  }

  /** `isWaiting` is true while sent data is not acknowledged. */
  readTcpState(): { readonly segmentBytes: number; readonly isWaiting: boolean } {
    // struct tcp_info, up to tcpi_unacked
    const info = readOption(this.#fd, IPPROTO.TCP, TCP_INFO, 28);
    if (info === undefined) return { segmentBytes: 0, isWaiting: false };
    const isWaiting = info.getUint8(0) !== TCP_CLOSE && info.getUint32(24, true) > 0;
    return { segmentBytes: info.getUint32(16, true), isWaiting };
  }

  close(): void {
    trySystemCall("close", this.#fd);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #start(ip: Ip, port: number): this {
    this.#connectErrno = tryConnect(this.#fd, ip, port);
    return this;
  }
}

/** A socket becomes writable when its connection attempt succeeds or fails. */
function isWritable(fd: number): boolean {
  // struct pollfd
  const set = new Uint8Array(Int32Array.of(fd, POLLOUT).buffer);
  const noWait = new Uint8Array(16);
  return trySystemCall("ppoll", set, 1, noWait, null, 8) > 0;
}

function toTransfer(result: number): Transfer {
  if (result >= 0) return result;
  return result === -EAGAIN ? 0 : errnoName(-result);
}

/** The interval grows to a tenth of the elapsed time, because slow operations rarely succeed. */
async function poll<T>(limitMs: number, check: () => T | undefined): Promise<T | undefined> {
  for (let elapsedMs = 0; ;) {
    const result = check();
    if (result !== undefined || elapsedMs >= limitMs) return result;
    const start = systemClock.monotonic();
    await Bun.sleep(Math.max(MIN_POLL_INTERVAL_MS, elapsedMs / 10));
    // The servers of self-tests run in this process, so a single pause of the process must not use up the limit.
    elapsedMs += Math.min(systemClock.monotonic() - start, limitMs / 4);
  }
}
