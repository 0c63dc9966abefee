import { BulkLoad } from "../../cluster/bulk-load.ts";
import type { FactView } from "../../facts/view.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";

/** A smaller load leaves too little garbage to justify the pause. */
const MIN_CHANGES = 5000;
/** Time for the kernel updates and the snapshot that follow a load. */
const DELAY_MS = 5000;
/** Most code that has run by this time never runs again. */
const START_UP_MS = 30_000;
/** A release blocks the event loop for a full collection, and hot code is compiled again afterward. */
const MIN_INTERVAL_MS = 300_000;

/** Calls `release` after start-up, and after each large load or removal. Returns a function that stops watching. */
export function releaseAfterLoads(view: FactView, clock: Clock, release: () => void): Cancel {
  let changes = 0;
  let releasedAt = Number.NEGATIVE_INFINITY;
  let cancel = clock.schedule(START_UP_MS, () => void (load.isActive || release()));
  const releaseIfQuiet = (): void => {
    if (load.isActive) return;
    changes = 0;
    releasedAt = clock.monotonic();
    release();
  };
  const load = new BulkLoad(view, clock, (count) => {
    changes += count;
    if (changes < MIN_CHANGES) return;
    cancel();
    cancel = clock.schedule(Math.max(DELAY_MS, releasedAt + MIN_INTERVAL_MS - clock.monotonic()), releaseIfQuiet);
  });
  // These tasks came from the snapshot, or arrived while the other features were starting.
  load.record(view.snapshot().tasks.size);
  return () => {
    load.stop();
    cancel();
  };
}
