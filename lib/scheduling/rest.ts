import type { Cancel, Clock, RestState } from "../clock.ts";
import { scheduleWork } from "./due-work.ts";
import { Subscribers } from "./subscribers.ts";
import { waitAtMost } from "./time-limit.ts";

/** The interval at rest of a check that only repairs what a notification would have announced. */
export const REST_MS = 30_000;
/** The interval at rest of a check whose subject changes silently. Readers take a status file of 20 s for a hang. */
export const WATCHFUL_REST_MS = 10_000;
/** The interval of a check for changes to the kernel while the node is not at rest. */
export const KERNEL_POLL_MS = 500;
/** The longest interval between two full passes of a reconciler. */
export const RESYNC_MS = 30_000;
/** Covers two rounds of the slowest checks, which confirm a fault in their second round. */
export const QUIET_MS = 13_000;
/** Covers the confirmation of a failed probe. */
export const CATCH_UP_MS = 8000;

/** The intervals of a periodic check while the process is active, and while it rests. */
export type Pace = readonly [activeMs: number, restMs: number];

/** Returns the interval of `pace` that currently applies. */
export function selectInterval({ rest }: Pick<Clock, "rest">, pace: number | Pace): number {
  return typeof pace === "number" ? pace : pace[rest?.isResting ? 1 : 0];
}

/** Calls `listener` whenever the other interval of each pace begins to apply. */
export function onPaceChange({ rest }: Pick<Clock, "rest">, listener: (hasResumed: boolean) => void): Cancel {
  return rest?.subscribe(() => listener(!rest.isResting)) ?? (() => {});
}

/** The scheduler's fields in the status file. */
export interface RestReport {
  readonly isResting?: true;
}

/** Calls `listener` when a rest begins, and when the checks have caught up after a rest. */
export function onRestReport(clock: Clock, listener: (report: RestReport) => void): Cancel {
  const { rest } = clock;
  return onPaceChange(clock, async (hasResumed) => {
    if (hasResumed && rest !== undefined) await waitAtMost(CATCH_UP_MS, rest.whenChecked(clock), clock);
    listener(rest?.isResting ? { isResting: true } : {});
  });
}

/**
 * Decides when the periodic checks of a process slow down. Their cost is mostly that of running cold code, so they
 * slow down together. Anything that changes or fails calls {@link stir}, which runs them all at once.
 */
export class Rest implements RestState {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #listeners = new Subscribers();
  readonly #signs = new Map<() => unknown, unknown>();
  readonly #running = new Set<Promise<unknown>>();
  #stirredAt: number;
  #isResting = false;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
    this.#stirredAt = clock.monotonic();
  }

  get isResting(): boolean {
    return this.#isResting;
  }

  readonly stir = (): void => {
    this.#stirredAt = this.#clock.monotonic();
    this.#setResting(false);
  };

  subscribe(listener: () => void): Cancel {
    return this.#listeners.add(listener);
  }

  watch(read: () => unknown): Cancel {
    this.#signs.set(read, undefined);
    return () => void this.#signs.delete(read);
  }

  poll(): void {
    for (const [read, previous] of this.#signs) {
      try {
        const value = read();
        if (value === previous) continue;
        this.#signs.set(read, value);
      } catch {
        // The owner's own check reports the error.
      }
      this.stir();
    }
    if (this.#clock.monotonic() - this.#stirredAt >= QUIET_MS) this.#setResting(true);
  }

  track(check: Promise<unknown>): void {
    const forget = (): void => void this.#running.delete(check);
    this.#running.add(check);
    check.then(forget, forget);
  }

  async whenChecked(clock: Clock): Promise<void> {
    await new Promise<void>((resolve) => scheduleWork(clock, 1, resolve));
    await Promise.allSettled(this.#running);
  }

  #setResting(isResting: boolean): void {
    if (isResting === this.#isResting) return;
    this.#isResting = isResting;
    this.#listeners.notify();
  }
}
