import { timingSafeEqual } from "node:crypto";
import * as v from "valibot";
import { type ClusterKey, derive } from "../../gossip/key.ts";
import { ERROR_CODES, messageOf, NetError } from "../../lib/error.ts";
import { VERDICTS } from "../trust/identities.ts";
import { MAX_RPC_BYTES } from "./rpc.ts";
import type { Side } from "./tls-channel.ts";

// The client connects to the gossip port, sends RPC_MAGIC and TLS_MARKER, and starts TLS. Four JSON messages follow:
// client hello, server hello, request and reply. The client then closes the connection.

/** "TLS1". A join sends a key fingerprint in this position. */
export const TLS_MARKER = Uint8Array.of(0x54, 0x4c, 0x53, 0x31);
export const MAX_HELLO_BYTES = 4096;
/** The RPC payload limit, plus room for the JSON fields that wrap the payload. */
export const MAX_MESSAGE_BYTES = MAX_RPC_BYTES + 1024;
const MAX_PROOFS = 16;

const name = v.pipe(v.string(), v.regex(/^[!-~]{1,256}$/));

export const clientHelloSchema = v.object({
  node: name,
  proofs: v.pipe(v.array(v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/))), v.maxLength(MAX_PROOFS)),
});
export const serverHelloSchema = v.object({
  ...clientHelloSchema.entries,
  verdict: v.picklist(VERDICTS),
  generation: v.number(),
});
export const requestSchema = v.object({ method: name, body: v.optional(v.unknown()) });
export const replySchema = v.object({
  body: v.optional(v.unknown()),
  error: v.optional(
    v.object({
      code: v.fallback(v.picklist(ERROR_CODES), "internal"),
      tried: v.string(),
      said: v.exactOptional(v.string()),
      remedy: v.exactOptional(v.string()),
    }),
  ),
});

/** Proves possession of cluster keys. A proof is valid only for one side of one TLS connection. */
export function createProofs(keys: readonly ClusterKey[], side: Side, binding: Uint8Array): string[] {
  return keys.slice(0, MAX_PROOFS).map((key) => deriveProof(key, side, binding).toHex());
}

/** Returns the keys for which `proofs` contains a valid proof. */
export function verifyProofs(
  keys: readonly ClusterKey[],
  side: Side,
  binding: Uint8Array,
  proofs: readonly string[],
): ClusterKey[] {
  return keys.filter((key) => {
    const expected = deriveProof(key, side, binding);
    return proofs.some((proof) => timingSafeEqual(Uint8Array.fromHex(proof), expected));
  });
}

function deriveProof({ material }: ClusterKey, side: Side, binding: Uint8Array): Uint8Array {
  // Protocol input: changing this label breaks compatibility with other nodes.
  return derive(material, binding, `peer rpc admission of ${side}`);
}

/** Throws a NetError `invalid` if the message is too large. */
export function encodeMessage(message: object, tried: string): string {
  const json = JSON.stringify(message);
  if (Buffer.byteLength(json) <= MAX_MESSAGE_BYTES) return json;
  throw new NetError("invalid", { tried, reason: `the message exceeds ${MAX_RPC_BYTES} bytes` });
}

export function encodeFailure(error: unknown, operation: string): string {
  const { code, tried, reason, remedy } =
    error instanceof NetError ? error : new NetError("internal", { tried: operation, reason: messageOf(error) });
  return JSON.stringify({ error: { code, tried, said: reason, remedy } });
}
