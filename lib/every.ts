import type { Cancel, Clock } from "./clock.ts";

/**
 * Runs `action` every `gapMs` until canceled, passing the delay of each run in milliseconds. Runs are aligned to
 * multiples of the interval, so that an idle process wakes once for all its timers. The first run occurs within one
 * interval.
 */
export function every(clock: Clock, gapMs: number, action: (lateMs: number) => void): Cancel {
  let due = 0;
  const scheduleNext = (): Cancel => {
    const now = clock.monotonic();
    due = (Math.floor(Math.max(now, due) / gapMs) + 1) * gapMs;
    return clock.schedule(due - now, tick);
  };
  const tick = (): void => {
    const lateMs = Math.max(0, clock.monotonic() - due);
    cancel = scheduleNext();
    action(lateMs);
  };
  let cancel = scheduleNext();
  return () => cancel();
}
