import { parseEndpoint } from "../../gossip/endpoint.ts";
import { ECHO } from "../../gossip/transport.ts";
import { equalBytes } from "../../lib/bytes.ts";
import { waitAtMost } from "../../lib/time-limit.ts";

const NONCE_BYTES = 8;
/** Any may be lost. */
const TRIES = 10;
const GAP_MS = 300;

/** True when a member answers a datagram from this host's own gossip port: the one from which it will speak. Throws
 *  what Bun throws when that port is taken. */
export async function datagramsPass(endpoint: string, ownPort: number): Promise<boolean> {
  const { host, port } = parseEndpoint(endpoint);
  const nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
  const wanted = Buffer.concat([ECHO.answered, nonce]);
  const { promise, resolve } = Promise.withResolvers<void>();
  let isAnswered = false;
  const socket = await Bun.udpSocket({
    hostname: host.includes(":") ? "::" : "0.0.0.0",
    port: ownPort,
    binaryType: "uint8array",
    socket: {
      data(_socket, bytes) {
        isAnswered ||= equalBytes(new Uint8Array(bytes), new Uint8Array(wanted));
        if (isAnswered) resolve();
      },
      // A refusal is as good as silence.
      error: () => {},
    },
  });
  try {
    for (let tries = 0; tries < TRIES && !isAnswered; tries++) {
      socket.send(Buffer.concat([ECHO.asked, nonce]), port, host);
      await waitAtMost(GAP_MS, promise);
    }
    return isAnswered;
  } finally {
    socket.close();
  }
}
