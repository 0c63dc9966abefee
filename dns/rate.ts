/** Rate and burst limits for large UDP responses, per client network. */
const PER_SECOND = 200;
const BURST = 400;
const BUCKETS = 4096;
const INTERVAL_MS = 1000 / PER_SECOND;

/** Only responses above this size are limited. Smaller ones offer little amplification. */
export const LARGE_BYTES = 512;

const AF_INET = 2;

/**
 * Rate-limits large responses per client network (IPv4 /24, IPv6 /56) to prevent reflection attacks. Clients over the
 * limit must retry over TCP. Networks that hash to the same bucket share a limit, and loopback is exempt. Callers pass
 * the monotonic time.
 */
export class RateLimit {
  /** Time at which each leaky bucket will be empty, in milliseconds. */
  readonly #emptyAt = new Float64Array(BUCKETS);
  readonly #seed: number;

  /** `seed` must be secret so that an attacker cannot target another network's bucket. */
  constructor(seed: number) {
    this.#seed = seed | 0;
  }

  /** Returns true if a large response may be sent to the struct sockaddr at offset `at`. Does not allocate. */
  allows(address: Uint8Array, at: number, now: number): boolean {
    const isIpv4 = address[at] === AF_INET;
    const from = at + (isIpv4 ? 4 : 8);
    if (isIpv4 ? address[from] === 127 : isLoopback(address, from)) return true;
    let hash = this.#seed;
    for (let index = from; index < from + (isIpv4 ? 3 : 7); index++) {
      hash = Math.imul(hash ^ (address[index] ?? 0), 0x01000193);
      hash ^= hash >>> 15;
    }
    const bucket = (hash >>> 0) % BUCKETS;
    const until = Math.max(this.#emptyAt[bucket] ?? 0, now) + INTERVAL_MS;
    if (until - now > BURST * INTERVAL_MS) return false;
    this.#emptyAt[bucket] = until;
    return true;
  }
}

function isLoopback(address: Uint8Array, from: number): boolean {
  for (let index = from; index < from + 15; index++) if (address[index] !== 0) return false;
  return address[from + 15] === 1;
}
