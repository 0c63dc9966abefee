import { type Backoff, backoffMs } from "./backoff.ts";
import type { Cancel } from "./clock.ts";
import { scheduleWork } from "./due-work.ts";
import { scheduleWithin, WAKE_UP_MS } from "./every.ts";
import type { Services } from "./services.ts";

export interface LoopOptions extends Pick<Services, "clock" | "random"> {
  /** Runs one reconciliation pass. If it throws or rejects, the pass is retried. */
  readonly run: () => void | Promise<void>;
  /** Minimum interval between the starts of two passes. */
  readonly minGapMs: number;
  /** Maximum idle time between passes. */
  readonly maxGapMs: number;
  /** Replaces `maxGapMs` while the clock rests. A pass then also starts as soon as the rest ends. */
  readonly restGapMs?: number | undefined;
  /** The retry delays. By default, they grow from `minGapMs` to `maxGapMs`. */
  readonly backoff?: Backoff;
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
 * Starts a reconciliation loop. Its first pass starts in the next event loop iteration.
 * 1. Passes never overlap. They start at least `minGapMs` apart, except after `requestUrgently`.
 * 2. Every request is followed by a complete pass, even if the request arrives during a pass. Requests are coalesced.
 * 3. Without requests, a pass starts at most `maxGapMs` after the previous pass ends.
 * 4. Failed passes are retried with backoff and jitter. A request does not shorten the delay, so that requests cannot
 *    cause rapid retries of a failing kernel operation.
 * 5. No pass starts after `stop`, or after the clock's scope has ended.
 */
export function startLoop(options: LoopOptions): Loop {
  return new Runner(options);
}

class Runner implements Loop {
  readonly #options: LoopOptions;
  #cancel: Cancel | undefined;
  #current: Promise<void> | undefined;
  readonly #unsubscribe: Cancel | undefined;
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
    const { rest, scope } = options.clock;
    if (options.restGapMs === undefined || rest === undefined) return;
    this.#unsubscribe = rest.subscribe(() => void (rest.isResting || this.request()));
    scope?.signal.addEventListener("abort", this.#unsubscribe);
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
    this.#unsubscribe?.();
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
    const { clock, minGapMs, maxGapMs, restGapMs } = this.#options;
    const now = clock.monotonic();
    const earliest = Math.max(this.#startedAt + minGapMs, this.#notBefore);
    const retrying = this.#failuresInARow > 0;
    if (this.#requested || retrying) this.#wakeIn(Math.max(0, earliest - now));
    // Resting loops run together, at multiples of their interval.
    else if (restGapMs !== undefined && clock.rest?.isResting) this.#wakeIn(restGapMs - (now % restGapMs) + 1, true);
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
      void this.#runPass().finally(() => {
        this.#current = undefined;
        this.#scheduleNextPass();
        resolve();
      });
    };
    const { clock } = this.#options;
    this.#cancel = mayBeEarly ? scheduleWithin(clock, delayMs, start) : scheduleWork(clock, delayMs, start);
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
    const { clock, random, minGapMs, maxGapMs, onFailure } = this.#options;
    const backoff = this.#options.backoff ?? { first: minGapMs, max: maxGapMs };
    this.#failures += 1;
    this.#failuresInARow += 1;
    const retryMs = Math.max(minGapMs, backoffMs(backoff, this.#failuresInARow, random));
    this.#notBefore = clock.monotonic() + retryMs;
    onFailure(error, retryMs);
  }
}
