import { OPTION } from "./codes.ts";
import { sipHash24 } from "./siphash.ts";

const CLIENT_BYTES = 8;
const SERVER_BYTES = 16;
/** Accepted cookie age and clock skew, in seconds (RFC 9018 section 4.3). */
const VALIDITY_SECONDS = { past: 3600, future: 300 } as const;
/** Version 1 and three reserved bytes (RFC 9018 sections 4.1 and 4.2). */
const COOKIE_HEADER = [1, 0, 0, 0];

/**
 * Stateless DNS cookies, which prove that a client owns its source address (RFC 7873). Servers that share a secret
 * accept each other's cookies (RFC 9018).
 */
export class ServerCookies {
  readonly #secret: Uint8Array;

  /** `secret` must be 16 random bytes. */
  constructor(secret: Uint8Array) {
    this.#secret = secret;
  }

  /**
   * Builds the response's cookie option, including the option header. `source` is the client address (4 or 16 bytes),
   * and `now` is Unix time in seconds.
   */
  option(receivedCookie: Uint8Array, source: Uint8Array, now: number): Uint8Array {
    const client = receivedCookie.subarray(0, CLIENT_BYTES);
    const server = this.#computeServerCookie(client, source, now);
    return new Uint8Array([0, OPTION.COOKIE, 0, CLIENT_BYTES + SERVER_BYTES, ...client, ...server]);
  }

  /** Returns true if the cookie was issued to this address and has not expired. */
  isValid(receivedCookie: Uint8Array, source: Uint8Array, now: number): boolean {
    if (receivedCookie.length !== CLIENT_BYTES + SERVER_BYTES) return false;
    const issuedAt = new DataView(receivedCookie.buffer, receivedCookie.byteOffset).getUint32(
      CLIENT_BYTES + COOKIE_HEADER.length,
    );
    // The timestamp has 32 bits, so use serial number arithmetic.
    const age = (now - issuedAt) | 0;
    if (age > VALIDITY_SECONDS.past || age < -VALIDITY_SECONDS.future) return false;
    const expected = this.#computeServerCookie(receivedCookie.subarray(0, CLIENT_BYTES), source, issuedAt);
    let difference = 0;
    for (const [index, byte] of expected.entries()) difference |= byte ^ (receivedCookie[CLIENT_BYTES + index] ?? 0);
    return difference === 0;
  }

  #computeServerCookie(client: Uint8Array, source: Uint8Array, now: number): Uint8Array {
    const time = [now >>> 24, (now >>> 16) & 0xff, (now >>> 8) & 0xff, now & 0xff];
    const hash = sipHash24(this.#secret, new Uint8Array([...client, ...COOKIE_HEADER, ...time, ...source]));
    return new Uint8Array([...COOKIE_HEADER, ...time, ...hash]);
  }
}

/** Checks the option length: 8 client bytes, optionally followed by 8 to 32 server bytes (RFC 7873 section 5.2.2). */
export function isCookieLength(bytes: number): boolean {
  return bytes === CLIENT_BYTES || (bytes >= CLIENT_BYTES + 8 && bytes <= CLIENT_BYTES + 32);
}
