import type { Cancel, Clock } from "../clock.ts";

/** A smaller load leaves too little garbage to justify the pause. */
const MIN_CHANGES = 5000;
/** Time for the work that follows a load, such as kernel updates and a snapshot. */
const DELAY_MS = 5000;
/** Most code that has run by this time never runs again. */
const START_UP_MS = 30_000;
/** A release blocks the event loop for a full collection, and hot code is compiled again afterward. */
const MIN_INTERVAL_MS = 300_000;
/** Under steady work, more and more functions reach the optimizing compilers, and their code accumulates for hours. */
const MAX_INTERVAL_MS = 600_000;

export interface MemoryRelease {
  /** Counts the objects that a load has added, changed or removed. */
  record(count: number): void;
  readonly stop: Cancel;
}

/**
 * Despite its deprecation, only `Bun.shrink` also discards compiled code, and `Bun.gc` frees a tenth as much.
 * `Bun.shrink` keeps the code while a concurrent collection runs, so a synchronous collection ends that one first.
 */
export function releaseMemory(): void {
  Bun.gc(true);
  Bun.shrink();
}

/** Calls `release` after start-up, after each large load or removal, and at a long interval in between. */
export function scheduleRelease(clock: Clock, release: () => void, isLoading = (): boolean => false): MemoryRelease {
  let changes = 0;
  let loadReleasedAt = Number.NEGATIVE_INFINITY;
  const releaseAfter = (delayMs: number): Cancel =>
    clock.schedule(delayMs, () => {
      cancel = releaseAfter(MAX_INTERVAL_MS);
      if (isLoading()) return;
      if (changes >= MIN_CHANGES) loadReleasedAt = clock.monotonic();
      changes = 0;
      release();
    });
  let cancel = releaseAfter(START_UP_MS);
  return {
    record(count) {
      changes += count;
      if (changes < MIN_CHANGES) return;
      cancel();
      cancel = releaseAfter(Math.max(DELAY_MS, loadReleasedAt + MIN_INTERVAL_MS - clock.monotonic()));
    },
    stop: () => cancel(),
  };
}
