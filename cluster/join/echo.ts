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
  const { promise: allAnswered, resolve } = Promise.withResolvers<void>();
  const socket = await Bun.udpSocket({
    hostname: targets.some(({ host }) => host.includes(":")) ? "::" : "0.0.0.0",
    port: ownPort,
    binaryType: "uint8array",
    socket: {
      data(_socket, bytes) {
        const endpoint = byReply.get(toHex(bytes));
        if (endpoint !== undefined) answered.add(endpoint);
        if (answered.size === targets.length) resolve();
      },
      // Treat an ICMP error like a missing reply.
      error: () => {},
    },
  });
  const trySend = ({ request, port, host }: (typeof targets)[number]): boolean => {
    return tryOr(() => socket.send(request, port, host), false);
  };
  try {
    for (let tries = 0; tries < MAX_ATTEMPTS && answered.size === 0; tries++) {
      // After an ICMP error, the next send fails with that error, even if it goes to another host.
      for (const target of targets) if (!trySend(target)) trySend(target);
      await waitAtMost(RETRY_INTERVAL_MS, allAnswered);
    }
    return [...answered];
  } finally {
    socket.close();
  }
}
