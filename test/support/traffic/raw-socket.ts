import type { Kernel } from "../../../kernel/kernel.ts";
import { errnoError } from "../../../kernel/system/errno.ts";
import { bufferAddress, systemCall, trySystemCall } from "../../../kernel/system/ffi.ts";
import { ipBytes, parseIp } from "../../../lib/address.ts";
import { REPLY_MS, REPLY_SECONDS } from "../wait.ts";

export type Protocol = "tcp" | "udp";
export type Family = 4 | 6;

/** The level and the number of a socket option or a control message. */
export type SocketOption = readonly [level: number, name: number];

const [AF_INET, AF_INET6, AF_PACKET] = [2, 10, 17];
const [SOCK_STREAM, SOCK_DGRAM, SOCK_RAW] = [1, 2, 3];
/** SOCK_NONBLOCK and SOCK_CLOEXEC. A child process that inherited a socket would keep its connection open. */
const SOCKET_FLAGS = 0x800 | 0x80000;
const [EAGAIN, EINPROGRESS] = [11, 115];
const [POLLIN, POLLOUT] = [1, 4];
const SO_REUSEADDR: SocketOption = [1, 2];
const SO_LINGER: SocketOption = [1, 13];
const SO_RCVTIMEO: SocketOption = [1, 20];
const SO_SNDTIMEO: SocketOption = [1, 21];
const IPV6_V6ONLY: SocketOption = [41, 26];
const SO_ERROR = 4;
const F_SETFL = 4;
const SHUT_WR = 1;
const ETH_P_ALL = 3;

/** Returns a `sockaddr_in` or `sockaddr_in6`. */
export function encodeEndpoint(address: string, port: number): Uint8Array {
  const ip = parseIp(address);
  const bytes = new Uint8Array(ip.family === 4 ? 16 : 28);
  const view = new DataView(bytes.buffer);
  view.setUint16(0, ip.family === 4 ? AF_INET : AF_INET6, true);
  view.setUint16(2, port);
  bytes.set(ipBytes(ip), ip.family === 4 ? 4 : 8);
  return bytes;
}

function toBytes({ buffer }: Int32Array | BigUint64Array): Uint8Array {
  return new Uint8Array(buffer);
}

/** A `struct mmsghdr` for one buffer. It keeps the buffers alive. */
export class Message {
  readonly header: Uint8Array;
  readonly #vector: Uint8Array;

  constructor(
    readonly data: Uint8Array,
    readonly endpoint: Uint8Array,
    readonly control?: Uint8Array,
  ) {
    const describe = (bytes?: Uint8Array) => (bytes === undefined ? [0, 0] : [bufferAddress(bytes), bytes.length]);
    this.#vector = toBytes(BigUint64Array.from(describe(data), BigInt));
    const fields = [...describe(endpoint), bufferAddress(this.#vector), 1, ...describe(control), 0, 0];
    this.header = toBytes(BigUint64Array.from(fields, BigInt));
  }
}

/**
 * A socket in any network namespace. All calls are synchronous. The kernel usually carries a packet to its receiver
 * within the sender's system call, so one thread can drive both ends of a connection at full speed.
 */
export class RawSocket {
  #fd: number;

  constructor(fd: number) {
    this.#fd = fd;
  }

  static open(kernel: Kernel, protocol: Protocol, family: Family): RawSocket {
    return kernel.enter(() => RawSocket.openHere(protocol, family));
  }

  /** Opens a socket in the thread's current namespace. */
  static openHere(protocol: Protocol, family: Family): RawSocket {
    return RawSocket.#create(family === 4 ? AF_INET : AF_INET6, protocol === "tcp" ? SOCK_STREAM : SOCK_DGRAM);
  }

  /** Opens a socket on all addresses of a family. TCP sockets can share the port. */
  static openAt(kernel: Kernel, protocol: Protocol, family: Family, port: number): RawSocket {
    const socket = RawSocket.open(kernel, protocol, family);
    if (protocol === "tcp") socket.set(SO_REUSEADDR, 1);
    if (family === 6) socket.set(IPV6_V6ONLY, 1);
    socket.#bind(encodeEndpoint(family === 4 ? "0.0.0.0" : "::", port));
    return socket;
  }

  /** Opens a socket that accepts connections or datagrams on all addresses of a family. */
  static serve(kernel: Kernel, protocol: Protocol, family: Family, port: number): RawSocket {
    const socket = RawSocket.openAt(kernel, protocol, family, port);
    if (protocol === "tcp") systemCall("listen", "listen", socket.#fd, 128);
    return socket;
  }

  /** Opens a socket that receives a copy of each frame on a link, as tcpdump does. */
  static capture(kernel: Kernel, link: string): RawSocket {
    const index = kernel.link(link)?.index;
    if (index === undefined) throw new Error(`there is no link ${link}`);
    const socket = kernel.enter(() => RawSocket.#create(AF_PACKET, SOCK_RAW));
    const view = new DataView(new ArrayBuffer(20));
    view.setUint16(0, AF_PACKET, true);
    view.setUint16(2, ETH_P_ALL);
    view.setInt32(4, index, true);
    socket.#bind(new Uint8Array(view.buffer));
    return socket;
  }

  static #create(domain: number, type: number): RawSocket {
    return new RawSocket(systemCall("open a socket", "socket", domain, type | SOCKET_FLAGS, 0));
  }

  get fd(): number {
    return this.#fd;
  }

  get port(): number {
    const endpoint = new Uint8Array(28);
    systemCall("get the local port", "getsockname", this.#fd, endpoint, toBytes(Int32Array.of(endpoint.length)));
    return new DataView(endpoint.buffer).getUint16(2);
  }

  set([level, name]: SocketOption, ...values: number[]): void {
    const value = toBytes(Int32Array.from(values));
    systemCall(`set socket option ${level}/${name}`, "setsockopt", this.#fd, level, name, value, value.length);
  }

  /** Makes the calls wait in the kernel, as those of a program with one thread for each end do. */
  block(): this {
    systemCall("clear O_NONBLOCK", "fcntl", this.#fd, F_SETFL, 0);
    for (const option of [SO_RCVTIMEO, SO_SNDTIMEO]) this.set(option, REPLY_SECONDS, 0, 0, 0);
    return this;
  }

  connect(endpoint: Uint8Array, limitMs = REPLY_MS): void {
    const result = trySystemCall("connect", this.#fd, endpoint, endpoint.length);
    if (result === 0) return;
    if (result !== -EINPROGRESS) throw errnoError(-result, { tried: "connect" });
    if (!this.#poll(POLLOUT, limitMs)) throw new Error(`cannot connect: no response within ${limitMs} ms`);
    const error = Int32Array.of(0);
    systemCall("connect", "getsockopt", this.#fd, 1, SO_ERROR, toBytes(error), toBytes(Int32Array.of(4)));
    if (error[0]) throw errnoError(error[0], { tried: "connect" });
  }

  accept(): RawSocket {
    return new RawSocket(this.#await("accept", () => trySystemCall("accept4", this.#fd, null, null, SOCKET_FLAGS)));
  }

  /** Returns the number of bytes that fit into the send buffer. */
  send(bytes: Uint8Array): number {
    return Math.max(0, this.#check("send", trySystemCall("write", this.#fd, bytes, bytes.length)));
  }

  /** Sends a datagram to the message's endpoint. */
  sendMessage({ header }: Message): void {
    systemCall("send", "sendmmsg", this.#fd, header, 1, 0);
  }

  /** Waits for data. Returns its length, or 0 at the end of a stream. */
  receive(buffer: Uint8Array): number {
    return this.#await("receive", () => trySystemCall("read", this.#fd, buffer, buffer.length));
  }

  /** Like {@link receive}, but returns undefined if nothing arrives in time. */
  tryReceive(buffer: Uint8Array, limitMs = 0): number | undefined {
    if (limitMs > 0) this.#poll(POLLIN, limitMs);
    const result = this.#check("receive", trySystemCall("read", this.#fd, buffer, buffer.length));
    return result < 0 ? undefined : result;
  }

  /** Waits for a datagram. Returns its sender, and the first byte of its first control message. */
  receiveMessage(): { readonly sender: Uint8Array; readonly control: number | undefined } {
    const message = new Message(new Uint8Array(2048), new Uint8Array(28), new Uint8Array(64));
    this.#await("receive", () => trySystemCall("recvmmsg", this.#fd, message.header, 1, 0, null));
    return { sender: message.endpoint, control: message.control?.[0] ? message.control[16] : undefined };
  }

  /** Sends a FIN. */
  finish(): void {
    systemCall("shut down", "shutdown", this.#fd, SHUT_WR);
  }

  /** Sends an RST and closes the socket. */
  reset(): void {
    this.set(SO_LINGER, 1, 0);
    this.close();
  }

  close(): void {
    if (this.#fd >= 0) trySystemCall("close", this.#fd);
    this.#fd = -1;
  }

  #bind(endpoint: Uint8Array): void {
    systemCall("bind", "bind", this.#fd, endpoint, endpoint.length);
  }

  #check(tried: string, result: number): number {
    if (result < 0 && result !== -EAGAIN) throw errnoError(-result, { tried });
    return result;
  }

  #await(tried: string, call: () => number): number {
    for (;;) {
      const result = this.#check(tried, call());
      if (result >= 0) return result;
      if (!this.#poll(POLLIN, REPLY_MS)) throw new Error(`cannot ${tried}: nothing arrived within ${REPLY_MS} ms`);
    }
  }

  #poll(events: number, limitMs: number): boolean {
    const limit = BigUint64Array.of(BigInt(Math.floor(limitMs / 1000)), BigInt((limitMs % 1000) * 1e6));
    return systemCall("poll", "ppoll", toBytes(Int32Array.of(this.#fd, events)), 1, toBytes(limit), null, 8) > 0;
  }
}
