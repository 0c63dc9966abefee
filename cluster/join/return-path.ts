import { ECHO } from "../../gossip/transport.ts";
import { exchangeDatagrams } from "./datagram-exchange.ts";

// These tests find out whether a member's packets reach this host at its own address. The host sends from its gossip
// port first, so that a stateful firewall on the host accepts the member's packet as a reply.

const MAX_ATTEMPTS = 4;
const ATTEMPT_MS = 750;
const NONCE_BYTES = 8;

export interface ReturnPath {
  /** The member's gossip endpoint. */
  readonly endpoint: string;
  /** This host's address and gossip port. */
  readonly address: string;
  readonly port: number;
}

/** `requestCallback` makes the member send a hexadecimal nonce to this host's address. */
export function testReturnPath(path: ReturnPath, requestCallback: (nonce: string) => Promise<unknown>) {
  const nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
  const expected = buildCallback(nonce.toHex());
  const attempt = async (send: (bytes: Uint8Array) => void): Promise<void> => {
    send(ECHO.request);
    await requestCallback(nonce.toHex());
  };
  return awaitDatagram(path, attempt, (bytes) => expected.equals(bytes));
}

export function buildCallback(nonce: string): Buffer {
  return Buffer.concat([ECHO.reply, Buffer.from(nonce, "hex")]);
}

function awaitDatagram(
  { endpoint, address, port }: ReturnPath,
  attempt: (send: (bytes: Uint8Array) => void) => Promise<void>,
  receive: (bytes: Uint8Array) => boolean,
): Promise<boolean> {
  return exchangeDatagrams({
    address,
    port,
    attempts: MAX_ATTEMPTS,
    intervalMs: ATTEMPT_MS,
    attempt: (send) => attempt((bytes) => send(bytes, endpoint)),
    receive,
  });
}
