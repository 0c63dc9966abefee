import { parseEndpoint } from "../../gossip/endpoint.ts";
import { ECHO } from "../../gossip/transport.ts";
import { equalBytes } from "../../lib/bytes.ts";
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
  const { host, port } = parseEndpoint(endpoint);
  const nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
  const expectedReply = Buffer.concat([ECHO.reply, nonce]);
  const { promise, resolve } = Promise.withResolvers<void>();
  let isAnswered = false;
  const socket = await Bun.udpSocket({
    hostname: host.includes(":") ? "::" : "0.0.0.0",
    port: ownPort,
    binaryType: "uint8array",
    socket: {
      data(_socket, bytes) {
        isAnswered ||= equalBytes(new Uint8Array(bytes), new Uint8Array(expectedReply));
        if (isAnswered) resolve();
      },
      // Treat an ICMP error like a missing reply.
      error: () => {},
    },
  });
  try {
    for (let tries = 0; tries < MAX_ATTEMPTS && !isAnswered; tries++) {
      socket.send(Buffer.concat([ECHO.request, nonce]), port, host);
      await waitAtMost(RETRY_INTERVAL_MS, promise);
    }
    return isAnswered;
  } finally {
    socket.close();
  }
}
