import { type ClusterKey, derive, FINGERPRINT_BYTES } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";

const PREFIX = "dcosnet-";
const SECRET_BYTES = 16;

/** The text of a new token, from {@link SECRET_BYTES} unpredictable bytes: far too many to be guessed. */
export function newToken(randomBytes: (count: number) => Uint8Array): string {
  return `${PREFIX}${randomBytes(SECRET_BYTES).toHex()}`;
}

/** The key that both sides of a join seal with, from the token's text. The token can't be recovered from it; its
 *  fingerprint is the token's id. Throws a NetError `invalid` for what is no token; it doesn't repeat the text, which
 *  may be another secret. */
export function keyOfToken(text: string): ClusterKey {
  const digits = new RegExp(`^${PREFIX}([0-9a-f]{${2 * SECRET_BYTES}})$`).exec(text.trim())?.[1];
  if (digits === undefined) {
    throw new NetError("invalid", {
      tried: "use this token",
      said: `a token is ${PREFIX} and ${2 * SECRET_BYTES} hexadecimal digits`,
      remedy: "copy it whole, from the line that `dcos-net init` or `dcos-net token create` has printed",
    });
  }
  // Protocol input: changing this label changes the key and breaks compatibility with released versions.
  const bytes = derive(Uint8Array.fromHex(digits), new Uint8Array(0), "join token", 32 + FINGERPRINT_BYTES);
  return { material: bytes.subarray(0, 32), fingerprint: bytes.subarray(32) };
}
