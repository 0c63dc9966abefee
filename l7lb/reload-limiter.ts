import type { Clock } from "../lib/clock.ts";

/** The number of reloads allowed in a burst. */
const BURST = 4;
/** Time to earn one more reload. Reloads are limited because each can leave a draining worker behind. */
const REFILL_MS = 5000;
/** Minimum time between reloads, so that applications deployed together share one. */
const GAP_MS = 300;

/** A token bucket that limits the HAProxy reload rate. */
export class ReloadLimiter {
  readonly #clock: Clock;
  #left = BURST;
  #countedAt: number;
  #lastAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#countedAt = clock.monotonic();
  }

  /** Returns the milliseconds until a reload is allowed, or 0 if one is allowed now. */
  wait(): number {
    const now = this.#clock.monotonic();
    const gained = Math.floor((now - this.#countedAt) / REFILL_MS);
    this.#left = Math.min(BURST, this.#left + gained);
    this.#countedAt = this.#left === BURST ? now : this.#countedAt + gained * REFILL_MS;
    const refill = this.#left > 0 ? 0 : this.#countedAt + REFILL_MS - now;
    return Math.max(0, refill, this.#lastAt + GAP_MS - now);
  }

  /** Records a reload. */
  take(): void {
    this.#left -= 1;
    this.#lastAt = this.#clock.monotonic();
  }
}
