import type { Cancel, Clock } from "./clock.ts";
import { messageOf } from "./error.ts";
import type { Log } from "./log.ts";

const FIRST_WAIT_MS = 1000;
const MAX_WAIT_MS = 60_000;

/** A failed operation that is being retried. */
export interface PendingRetry {
  /** The operation, as a verb phrase: `open the HTTP API`. */
  readonly what: string;
  readonly problem: string;
  /** Time of the first failure in Unix milliseconds. */
  readonly since: number;
  /** The effect on traffic. If set, the node is unhealthy until the operation succeeds. */
  readonly impact?: string;
}

/** Retries failed operations and tracks them until they succeed. */
export class Retries {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #pending = new Map<string, PendingRetry>();
  readonly #timers = new Map<string, Cancel>();
  #isStopped = false;

  constructor(clock: Clock, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  /**
   * Runs `work` and retries it with exponential backoff. Cancels any scheduled retry of the same operation. Resolves
   * after the first attempt.
   */
  attempt(what: string, work: () => void | Promise<void>): Promise<void> {
    this.#timers.get(what)?.();
    this.#timers.delete(what);
    return this.#runAttempt(what, work, FIRST_WAIT_MS);
  }

  /** Records the status of an operation that handles its own retries. Pass undefined once it succeeds. */
  note(what: string, problem: string | undefined, impact?: string): void {
    const before = this.#pending.get(what);
    if (problem === undefined) {
      if (this.#pending.delete(what)) this.#log.info("done at last", { what });
      return;
    }
    if (before?.problem !== problem) this.#log.error("failed, and is tried again", { what, problem });
    this.#pending.set(what, {
      what,
      problem,
      since: before?.since ?? this.#clock.now(),
      ...(impact !== undefined && { impact }),
    });
  }

  list(): readonly PendingRetry[] {
    return [...this.#pending.values()];
  }

  /** Cancels all retries. */
  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#timers.values()) cancel();
    this.#timers.clear();
  }

  async #runAttempt(what: string, work: () => void | Promise<void>, waitMs: number): Promise<void> {
    try {
      await work();
      this.note(what, undefined);
    } catch (error) {
      this.note(what, messageOf(error));
      if (this.#isStopped) return;
      const retry = () => void this.#runAttempt(what, work, Math.min(MAX_WAIT_MS, waitMs * 2));
      this.#timers.set(what, this.#clock.schedule(waitMs, retry));
    }
  }
}
