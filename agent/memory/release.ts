import { BulkLoad } from "../../cluster/view/bulk-load.ts";
import type { FactView } from "../../facts/view.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { scheduleRelease } from "../../lib/host/memory-release.ts";

/** Schedules `release`, and counts the large changes of the view as loads. Returns a function that stops watching. */
export function releaseAfterLoads(view: FactView, clock: Clock, release: () => void): Cancel {
  const memory = scheduleRelease(clock, release, (): boolean => load.isActive);
  const load = new BulkLoad(view, clock, memory.record);
  // These tasks came from the snapshot, or arrived while the other features were starting.
  load.record(view.snapshot().inventory.registrations.size);
  return () => {
    load.stop();
    memory.stop();
  };
}
