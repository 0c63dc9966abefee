import type { Family, Ip } from "../lib/address.ts";
import { systemClock } from "../lib/clock.ts";
import { AF } from "./address.ts";
import { encodeSocketAddress, isReady, readSocketError } from "./connect.ts";
import { readLocalPort } from "./datagram.ts";
import { errnoName } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";

const SOCKET_TYPES = { tcp: 1, udp: 2 } as const;
const SOCK_NONBLOCK = 0o4000;
const SOCK_CLOEXEC = 0o2000000;
const EAGAIN = 11;
const EINPROGRESS = 115;
const MAX_READ_BYTES = 65_536;
const MIN_POLL_INTERVAL_MS = 2;

/** The result of an operation that timed out. Other failures are errno names. */
export const NO_ANSWER = "no answer";

/** A nonblocking socket that is bound before it connects, so that a capture can select its packets by source port. */
export class ClientSocket {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  readonly #fd: number;

  private constructor(protocol: "tcp" | "udp", fd: number) {
    this.protocol = protocol;
    this.port = readLocalPort(fd);
    this.#fd = fd;
  }

  /** Opens a socket in the current network namespace. If `port` is 0, the kernel chooses one. Throws a NetError. */
  static open(protocol: "tcp" | "udp", family: Family, port = 0): ClientSocket {
    const tried = `open an IPv${family} ${protocol} socket`;
    const fd = systemCall(tried, "socket", AF[family], SOCKET_TYPES[protocol] | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    try {
      const address = encodeSocketAddress(AF[family], { family, value: 0n }, port);
      systemCall(tried, "bind", fd, address, address.length);
      return new ClientSocket(protocol, fd);
    } catch (error) {
      trySystemCall("close", fd);
      throw error;
    }
  }

  /** Returns `connected`, {@link NO_ANSWER} or an errno name. A UDP socket sends nothing and returns immediately. */
  async connect(ip: Ip, port: number, limitMs: number): Promise<string> {
    const address = encodeSocketAddress(AF[ip.family], ip, port);
    const started = -trySystemCall("connect", this.#fd, address, address.length);
    const errno =
      started === EINPROGRESS
        ? await poll(limitMs, () => (isReady(this.#fd) ? readSocketError(this.#fd) : undefined))
        : started;
    if (errno === undefined) return NO_ANSWER;
    return errno === 0 ? "connected" : errnoName(errno);
  }

  /** Sends a message that fits in the send buffer. Returns an errno name if the kernel rejects the message. */
  send(message: Uint8Array): string | undefined {
    const sent = trySystemCall("write", this.#fd, message, message.length);
    return sent < 0 ? errnoName(-sent) : undefined;
  }

  /** Returns the next datagram or stream data, {@link NO_ANSWER} or an errno name. A closed stream returns no bytes. */
  async receive(limitMs: number): Promise<Uint8Array | string> {
    const buffer = new Uint8Array(MAX_READ_BYTES);
    const count = await poll(limitMs, () => {
      const result = trySystemCall("read", this.#fd, buffer, buffer.length);
      return result === -EAGAIN ? undefined : result;
    });
    if (count === undefined) return NO_ANSWER;
    return count < 0 ? errnoName(-count) : buffer.slice(0, count);
  }

  close(): void {
    trySystemCall("close", this.#fd);
  }
}

/** The interval grows to a tenth of the elapsed time, because slow operations rarely succeed. */
async function poll(limitMs: number, check: () => number | undefined): Promise<number | undefined> {
  const start = systemClock.monotonic();
  for (;;) {
    const elapsedMs = systemClock.monotonic() - start;
    const result = check();
    if (result !== undefined || elapsedMs > limitMs) return result;
    await Bun.sleep(Math.max(MIN_POLL_INTERVAL_MS, elapsedMs / 10));
  }
}
