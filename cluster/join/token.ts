import { type ClusterKey, derive, FINGERPRINT_BYTES } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";

const PREFIX = "dcosnet-";
const SECRET_BYTES = 16;

/** Generates a token from {@link SECRET_BYTES} cryptographically random bytes. */
export function newToken(randomBytes: (count: number) => Uint8Array): string {
  return `${PREFIX}${randomBytes(SECRET_BYTES).toHex()}`;
}

/**
 * Derives the key that encrypts a join. The derivation is one-way, and the key's fingerprint is the token ID. Throws a
 * NetError `invalid` for a malformed token. The error omits the input, which could be another secret.
 */
export function deriveTokenKey(text: string): ClusterKey {
  const digits = new RegExp(`^${PREFIX}([0-9a-f]{${2 * SECRET_BYTES}})$`).exec(text.trim())?.[1];
  if (digits === undefined) {
    throw new NetError("invalid", {
      tried: "use this token",
      said: `a token is ${PREFIX} followed by ${2 * SECRET_BYTES} hexadecimal digits`,
      remedy: "copy the complete token from the output of `dcos-net init` or `dcos-net token create`",
    });
  }
  // Protocol input: changing this label changes the key and breaks compatibility with released versions.
  const bytes = derive(Uint8Array.fromHex(digits), new Uint8Array(0), "join token", 32 + FINGERPRINT_BYTES);
  return { material: bytes.subarray(0, 32), fingerprint: bytes.subarray(32) };
}
