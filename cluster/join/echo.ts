import { parseEndpoint } from "../../gossip/endpoint.ts";
import { ECHO } from "../../gossip/transport.ts";
import { exchangeDatagrams } from "./datagram-exchange.ts";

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
    return { endpoint, request: Buffer.concat([ECHO.request, nonce]), nonce };
  });
  if (targets.length === 0) return [];
  const byReply = new Map(targets.map(({ endpoint, nonce }) => [Buffer.concat([ECHO.reply, nonce]).toHex(), endpoint]));
  const answered = new Set<string>();
  await exchangeDatagrams({
    address: endpoints.some((endpoint) => parseEndpoint(endpoint).host.includes(":")) ? "::" : "0.0.0.0",
    port: ownPort,
    attempt(send) {
      for (const { endpoint, request } of targets) send(request, endpoint);
    },
    receive(bytes) {
      const endpoint = byReply.get(bytes.toHex());
      if (endpoint !== undefined) answered.add(endpoint);
      return answered.size === targets.length;
    },
    isSatisfied: () => answered.size > 0,
    attempts: MAX_ATTEMPTS,
    intervalMs: RETRY_INTERVAL_MS,
  });
  return [...answered];
}
