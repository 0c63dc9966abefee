import { type ClusterKey, derive, FINGERPRINT_BYTES } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";

const PREFIX = "dcosnet-";
const SECRET_BYTES = 16;

/**
 * A token is weak if it has fewer than this many distinct digits, fewer than this many distinct differences between
 * adjacent digits, or a repeated block. About one random token in five million is classified as weak.
 */
const MIN_DISTINCT_VALUES = 8;
const REPEATED_BLOCK = /(.{8}).*\1/;
/** The example token in the manual, which is public. */
const EXAMPLE_DIGITS = "0bdf785822cb83db3b6f88c5f1bf5d10";

/** Generates a token from {@link SECRET_BYTES} cryptographically random bytes. */
export function newToken(randomBytes: (count: number) => Uint8Array): string {
  return `${PREFIX}${randomBytes(SECRET_BYTES).toHex()}`;
}

/** Detects placeholders and patterns in a well-formed token. No test can prove that a token is random. */
export function isWeakToken(token: string): boolean {
  const digits = token.trim().slice(PREFIX.length);
  const values = [...digits].map((digit) => Number.parseInt(digit, 16));
  const steps = values.slice(1).map((value, index) => (value - (values[index] ?? 0)) & 0xf);
  const variety = Math.min(new Set(values).size, new Set(steps).size);
  return variety < MIN_DISTINCT_VALUES || REPEATED_BLOCK.test(digits) || digits === EXAMPLE_DIGITS;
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
      reason: `the format is invalid: a token is ${PREFIX} followed by ${2 * SECRET_BYTES} hexadecimal digits`,
      remedy:
        "copy the complete token from the output of `dcos-net init`, `dcos-net token create` or `dcos-net token generate`",
    });
  }
  // Protocol input: changing this label changes the key and breaks compatibility with other nodes.
  const bytes = derive(Uint8Array.fromHex(digits), new Uint8Array(0), "join token", 32 + FINGERPRINT_BYTES);
  return { material: bytes.subarray(0, 32), fingerprint: bytes.subarray(32) };
}
