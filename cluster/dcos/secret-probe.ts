import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { KeyRing } from "../../gossip/key.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../gossip/stream-seal.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";

const TIMEOUT_MS = 5000;
/** An agent at its connection limit closes a new connection at once. This delay separates that case from a refusal. */
const HELLO_DELAY_MS = 200;

export type ProbeOutcome =
  { readonly result: "accepted" | "refused" } | { readonly result: "failed"; readonly problem: string };

/**
 * Tests whether an agent shares a cluster key with `keys`, using the gossip stream handshake.
 * An agent answers the handshake only if it has the key. No frame follows, so the agent records no member or identity.
 */
export async function probeSecret(endpoint: string, keys: KeyRing, clock: Clock): Promise<ProbeOutcome> {
  const { host: hostname, port } = parseEndpoint(endpoint);
  const seal = new StreamSeal("initiator", keys, crypto.getRandomValues(new Uint8Array(STREAM_NONCE_BYTES)));
  const { promise, resolve } = Promise.withResolvers<ProbeOutcome>();
  const fail = (problem: string): void => resolve({ result: "failed", problem });
  let isWaitingForHello = false;
  const onClose = (): void => (isWaitingForHello ? resolve({ result: "refused" }) : fail("the connection was closed"));
  const onData = (bytes: Uint8Array): void => {
    isWaitingForHello = false;
    try {
      seal.receive(bytes);
      if (seal.isOpen) resolve({ result: "accepted" });
    } catch (error) {
      // During a rotation, an agent still accepts the previous secret, but answers with the new secret.
      if (error instanceof NetError && error.code === "permission") resolve({ result: "refused" });
      else fail(messageOf(error));
    }
  };
  const connection = Bun.connect({
    hostname,
    port,
    socket: { data: (_socket, bytes) => onData(new Uint8Array(bytes)), close: onClose, error: onClose },
  }).catch((error: unknown) => fail(messageOf(error)));
  const cancelHello = clock.schedule(HELLO_DELAY_MS, () => {
    void connection.then((socket) => {
      isWaitingForHello = true;
      socket?.write(seal.hello());
    });
  });
  try {
    return await withTimeLimit(TIMEOUT_MS, promise, clock, async () => ({
      result: "failed",
      problem: `no response within ${TIMEOUT_MS / 1000} s`,
    }));
  } finally {
    cancelHello();
    void connection.then((socket) => socket?.end());
  }
}
