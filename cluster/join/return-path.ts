import { COMMON_VERSION, decodePacket, encodePacket } from "../../gossip/codec.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import type { ClusterKey } from "../../gossip/key.ts";
import { memberRecord } from "../../gossip/member.ts";
import type { Message } from "../../gossip/message.ts";
import { DatagramOpener, DatagramSealer, SESSION_BYTES } from "../../gossip/seal.ts";
import { ECHO } from "../../gossip/transport.ts";
import { tryOr } from "../../lib/error.ts";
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

/**
 * Tests the path from a member of an older release, which has no callback, by requesting an indirect gossip probe.
 * Any other sender would become a member, so the request has the member's own name, with a generation that the member
 * ignores. Returns undefined if the member does not answer at all.
 */
export async function testReturnPathByGossip(
  path: ReturnPath,
  member: string,
  key: ClusterKey,
): Promise<boolean | undefined> {
  const keys = { primary: key, others: [] };
  const sealer = new DatagramSealer(keys, crypto.getRandomValues(new Uint8Array(SESSION_BYTES)));
  const opener = new DatagramOpener(keys);
  const address = formatEndpoint(path.address, path.port);
  const sender = memberRecord(member, address, 0, 0, "alive");
  const messages: Message[] = [{ type: "ping-request", sequence: 1, target: sender.name, address }];
  // A newer version would start the resolution of a name conflict.
  const content = encodePacket({ sender, messages, reads: COMMON_VERSION }, COMMON_VERSION);
  let hasAnswer = false;
  const isProbe = (bytes: Uint8Array): boolean => {
    const opened = opener.open(bytes);
    const received = opened.kind === "content" ? tryOr(() => decodePacket(opened.content).messages, []) : [];
    hasAnswer ||= received.length > 0;
    return received.some(({ type }) => type === "ping");
  };
  const hasProbe = await awaitDatagram(path, async (send) => send(sealer.seal(content)), isProbe);
  return hasAnswer ? hasProbe : undefined;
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
