import { backoffMs } from "./backoff.ts";
import type { Cancel, Clock } from "./clock.ts";
import { scheduleWithin, WAKE_UP_MS } from "./every.ts";

export interface LoopOptions {
  /** Runs one reconciliation pass. If it throws or rejects, the pass is retried. */
  readonly run: () => void | Promise<void>;
  readonly clock: Clock;
  /** Returns a number in [0, 1), like Math.random. */
  readonly random: () => number;
  /** Minimum interval between the starts of two passes. */
  readonly minGapMs: number;
  /** Maximum idle time between passes. */
  readonly maxGapMs: number;
  /** Maximum delay before the first retry. It doubles with each consecutive failure. */
  readonly firstRetryMs: number;
  /** Upper limit of the retry delay. */
  readonly maxRetryMs: number;
  /** Called after each failed pass with the delay until the retry. */
  readonly onFailure: (error: unknown, retryMs: number) => void;
}

export interface LoopStatus {
  readonly runs: number;
  readonly failures: number;
  /** Failures since the last success. */
  readonly failuresInARow: number;
  /** End of the last successful pass, if any, in Unix milliseconds. */
  readonly lastSuccess: number | undefined;
  /** Duration of the last pass, if any. */
  readonly lastDurationMs: number | undefined;
  readonly running: boolean;
}

export interface Loop {
  /** Requests a pass. Requests made before the pass starts are coalesced. */
  request(): void;
  /** Like `request`, but does not wait for `minGapMs`. */
  requestUrgently(): void;
  /** Stops the loop. Resolves once no pass is running. */
  stop(): Promise<void>;
  status(): LoopStatus;
}

/**
 * Starts a reconciliation loop with these guarantees: 1. The first pass starts in the next event loop iteration. Passes
 * never overlap. 2. Every request is followed by a complete pass, even if the request arrives during a pass. Requests
 * are coalesced. 3. Passes, including retries, start at least `minGapMs` apart, except after `requestUrgently`. 4.
 * Without requests, a pass starts at most `maxGapMs` after the previous pass ends. 5. Failed passes are retried with
 * exponential backoff from `firstRetryMs` to `maxRetryMs`. Random jitter shortens each delay by up to 50%, so that
 * nodes do not retry in lockstep. 6. A request does not shorten the retry delay, so that requests cannot cause rapid
 * retries of a failing kernel operation. 7. No pass starts after `stop`, or after the clock's scope has ended.
 */
export function startLoop(options: LoopOptions): Loop {
  return new Runner(options);
}

class Runner implements Loop {
  readonly #options: LoopOptions;
  #cancel: Cancel | undefined;
  #current: Promise<void> | undefined;
  #requested = false;
  #stopped = false;
  #startedAt = Number.NEGATIVE_INFINITY;
  /** Monotonic time at which the retry delay ends. */
  #notBefore = Number.NEGATIVE_INFINITY;
  #runs = 0;
  #failures = 0;
  #failuresInARow = 0;
  #lastSuccess: number | undefined;
  #lastDurationMs: number | undefined;

  constructor(options: LoopOptions) {
    this.#options = options;
    this.#wakeIn(0);
  }

  request(): void {
    if (this.#requested) return;
    this.#requested = true;
    if (this.#current === undefined) this.#scheduleNextPass();
  }

  requestUrgently(): void {
    this.#startedAt = Number.NEGATIVE_INFINITY;
    this.#requested = true;
    if (this.#current === undefined) this.#scheduleNextPass();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#cancel?.();
    await this.#current;
  }

  status(): LoopStatus {
    return {
      runs: this.#runs,
      failures: this.#failures,
      failuresInARow: this.#failuresInARow,
      lastSuccess: this.#lastSuccess,
      lastDurationMs: this.#lastDurationMs,
      running: this.#current !== undefined,
    };
  }

  /** Schedules the next pass. */
  #scheduleNextPass(): void {
    const { clock, minGapMs, maxGapMs } = this.#options;
    const now = clock.monotonic();
    const earliest = Math.max(this.#startedAt + minGapMs, this.#notBefore);
    const retrying = this.#failuresInARow > 0;
    if (this.#requested || retrying) this.#wakeIn(Math.max(0, earliest - now));
    else this.#wakeIn(Math.max(maxGapMs, earliest - now), maxGapMs - WAKE_UP_MS >= earliest - now);
  }

  #wakeIn(delayMs: number, mayBeEarly = false): void {
    this.#cancel?.();
    if (this.#stopped) return;
    const start = (): void => {
      if (this.#options.clock.scope?.signal.aborted) return;
      const { promise, resolve } = Promise.withResolvers<void>();
      // Set this first, because the pass may call request() synchronously.
      this.#current = promise;
      void this.#runPass().then(() => {
        this.#current = undefined;
        this.#scheduleNextPass();
        resolve();
      });
    };
    const { clock } = this.#options;
    this.#cancel = mayBeEarly ? scheduleWithin(clock, delayMs, start) : clock.schedule(delayMs, start);
  }

  async #runPass(): Promise<void> {
    const { clock, run } = this.#options;
    this.#requested = false;
    this.#startedAt = clock.monotonic();
    try {
      await run();
      this.#failuresInARow = 0;
      this.#lastSuccess = clock.now();
    } catch (error) {
      this.#handleFailure(error);
    }
    this.#runs += 1;
    this.#lastDurationMs = clock.monotonic() - this.#startedAt;
  }

  #handleFailure(error: unknown): void {
    const { clock, random, firstRetryMs: first, maxRetryMs: max, minGapMs, onFailure } = this.#options;
    this.#failures += 1;
    this.#failuresInARow += 1;
    const retryMs = Math.max(minGapMs, backoffMs({ first, max }, this.#failuresInARow, random));
    this.#notBefore = clock.monotonic() + retryMs;
    onFailure(error, retryMs);
  }
}
