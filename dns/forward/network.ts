import type { Socket } from "bun";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { formatScopedIp } from "../../lib/net/endpoint.ts";
import { TCP_BYTES } from "../codes.ts";
import type { Endpoint } from "../endpoint.ts";

/** Callbacks for one exchange. They are never called synchronously and may fire repeatedly until cancellation. */
export interface ExchangeCallbacks {
  message(bytes: Uint8Array): void;
  /** Reports that no further response can arrive. `reason` is the cause. */
  failed(reason: string): void;
}

/**
 * Transport to upstreams. Each exchange uses its own connected socket, so the kernel randomizes the source port and
 * filters other senders (RFC 5452 section 9.2). The returned function cancels the exchange.
 */
export interface UpstreamNetwork {
  udp(to: Endpoint, message: Uint8Array, callbacks: ExchangeCallbacks): Cancel;
  tcp(to: Endpoint, message: Uint8Array, callbacks: ExchangeCallbacks): Cancel;
}

/** The transport that uses real sockets. */
export const systemNetwork: UpstreamNetwork = { udp, tcp };

function udp(to: Endpoint, message: Uint8Array, callbacks: ExchangeCallbacks): Cancel {
  let ended = false;
  let close = (): void => {};
  const fail = (error: unknown): void => {
    if (!ended) callbacks.failed(messageOf(error));
  };
  const socket = {
    data(_: unknown, bytes: Uint8Array) {
      if (!ended) callbacks.message(new Uint8Array(bytes));
    },
    // A connected socket receives ICMP port unreachable errors.
    error: (...args: readonly unknown[]) => fail(args.at(-1)),
  };
  // Bun opens an IPv4 socket unless the hostname is IPv6. Promise.try is needed because Bun throws synchronously if
  // there is no route.
  const hostname = to.ip.family === 6 ? "::" : "0.0.0.0";
  Promise.try(() => Bun.udpSocket({ hostname, connect: { hostname: formatScopedIp(to), port: to.port }, socket }))
    .then((opened) => {
      close = () => opened.close();
      if (ended) close();
      else if (!opened.send(message)) throw new Error("the send buffer is full");
    })
    .catch(fail);
  return () => {
    ended = true;
    close();
    close = () => {};
  };
}

function tcp(to: Endpoint, message: Uint8Array, callbacks: ExchangeCallbacks): Cancel {
  let ended = false;
  let close = (): void => {};
  let received: Uint8Array = new Uint8Array(0);
  const fail = (reason: string): void => {
    if (!ended) callbacks.failed(reason);
  };
  const socket = {
    open(opened: Socket) {
      opened.write(Buffer.concat([Uint8Array.of(message.length >> 8, message.length & 0xff), message]));
    },
    data(_: unknown, bytes: Uint8Array) {
      if (ended) return;
      received = Buffer.concat([received, bytes]);
      const length = ((received[0] ?? 0) << 8) | (received[1] ?? 0);
      if (received.length >= 2 && received.length >= length + 2) {
        const response = new Uint8Array(received.subarray(2, length + 2));
        received = received.subarray(length + 2);
        callbacks.message(response);
      } else if (received.length > TCP_BYTES + 2) fail("sent an oversized response");
    },
    close: () => fail("closed the connection"),
    error: (_: unknown, error: Error) => fail(messageOf(error)),
    connectError: (_: unknown, error: Error) => fail(messageOf(error)),
  };
  Promise.try(() => Bun.connect({ hostname: formatScopedIp(to), port: to.port, socket }))
    .then((opened) => {
      close = () => opened.terminate();
      if (ended) close();
    })
    .catch((error: unknown) => fail(messageOf(error)));
  return () => {
    ended = true;
    close();
    close = () => {};
  };
}
