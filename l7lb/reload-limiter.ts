import type { Clock } from "../lib/clock.ts";

/** The number of reloads allowed in a burst. */
const BURST = 4;
/**
 * The time to add one token to the bucket. Reloads are limited because each reload can leave an old worker running
 * until its connections drain.
 */
const REFILL_MS = 5000;
/** Minimum time between reloads, so that applications deployed together share one reload. */
const GAP_MS = 300;

/** A token bucket that limits the HAProxy reload rate. */
export class ReloadLimiter {
  readonly #clock: Clock;
  #tokens = BURST;
  #refilledAt: number;
  #lastReloadAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#refilledAt = clock.monotonic();
  }

  /** Returns the milliseconds until a reload is allowed, or 0 if one is allowed now. */
  wait(): number {
    const now = this.#clock.monotonic();
    const gained = Math.floor((now - this.#refilledAt) / REFILL_MS);
    this.#tokens = Math.min(BURST, this.#tokens + gained);
    this.#refilledAt = this.#tokens === BURST ? now : this.#refilledAt + gained * REFILL_MS;
    const refill = this.#tokens > 0 ? 0 : this.#refilledAt + REFILL_MS - now;
    return Math.max(0, refill, this.#lastReloadAt + GAP_MS - now);
  }

  /** Records a reload. */
  take(): void {
    this.#tokens -= 1;
    this.#lastReloadAt = this.#clock.monotonic();
  }
}
