import { parseEndpoint } from "../../gossip/endpoint.ts";
import { ECHO } from "../../gossip/transport.ts";
import { toHex } from "../../lib/bytes.ts";
import { tryOr } from "../../lib/error.ts";
import { waitAtMost } from "../../lib/time-limit.ts";

const NONCE_BYTES = 8;
/** Datagrams can be lost, so send several. */
const MAX_ATTEMPTS = 10;
const RETRY_INTERVAL_MS = 300;

/**
 * Tests UDP connectivity by sending echo requests to a member from this host's gossip port. Throws Bun's socket error
 * if that port is in use.
 */
export async function checkUdpConnectivity(endpoint: string, ownPort: number): Promise<boolean> {
  return (await findEchoingEndpoints([endpoint], ownPort)).length > 0;
}

/**
 * Returns the endpoints, all of one address family, at which an agent answers an echo request. Stops after the first
 * round with an answer. Pass 0 as `ownPort` to use any port.
 */
export async function findEchoingEndpoints(endpoints: readonly string[], ownPort: number): Promise<string[]> {
  const targets = endpoints.map((endpoint) => {
    const nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
    return { endpoint, ...parseEndpoint(endpoint), request: Buffer.concat([ECHO.request, nonce]), nonce };
  });
  if (targets.length === 0) return [];
  const byReply = new Map(targets.map(({ endpoint, nonce }) => [toHex(Buffer.concat([ECHO.reply, nonce])), endpoint]));
  const answered = new Set<string>();
  await exchangeDatagrams({
    address: targets.some(({ host }) => host.includes(":")) ? "::" : "0.0.0.0",
    port: ownPort,
    attempt(send) {
      for (const { endpoint, request } of targets) send(request, endpoint);
    },
    receive(bytes) {
      const endpoint = byReply.get(toHex(bytes));
      if (endpoint !== undefined) answered.add(endpoint);
      return answered.size === targets.length;
    },
    isSatisfied: () => answered.size > 0,
    attempts: MAX_ATTEMPTS,
    intervalMs: RETRY_INTERVAL_MS,
  });
  return [...answered];
}

export interface DatagramExchange {
  /** The local address and port. */
  readonly address: string;
  readonly port: number;
  readonly attempts: number;
  readonly intervalMs: number;
  readonly attempt: (send: (bytes: Uint8Array, endpoint: string) => void) => void | Promise<void>;
  /** Returns true to end the exchange at once. */
  readonly receive: (bytes: Uint8Array) => boolean;
  /** Returns true to end the exchange after the current attempt. */
  readonly isSatisfied?: () => boolean;
}

/** Repeats an attempt on a temporary socket. Returns true if `receive` has ended the exchange. */
export async function exchangeDatagrams(exchange: DatagramExchange): Promise<boolean> {
  const { promise: completion, resolve } = Promise.withResolvers<void>();
  let isComplete = false;
  const socket = await Bun.udpSocket({
    hostname: exchange.address,
    port: exchange.port,
    binaryType: "uint8array",
    socket: {
      data(_socket, bytes) {
        isComplete ||= exchange.receive(bytes);
        if (isComplete) resolve();
      },
      // Treat an ICMP error like a missing reply.
      error: () => {},
    },
  });
  const send = (bytes: Uint8Array, endpoint: string): void => {
    const { host, port } = parseEndpoint(endpoint);
    const trySend = (): boolean => tryOr(() => socket.send(bytes, port, host), false);
    // After an ICMP error, the next send fails with that error, even if it goes to another host.
    if (!trySend()) trySend();
  };
  try {
    for (let tries = 0; tries < exchange.attempts && !isComplete && !exchange.isSatisfied?.(); tries++) {
      await exchange.attempt(send);
      await waitAtMost(exchange.intervalMs, completion);
    }
    return isComplete;
  } finally {
    socket.close();
  }
}
