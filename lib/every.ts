import type { Cancel, Clock } from "./clock.ts";

/** Runs `action` every `gapMs` milliseconds until called off, and tells it how many milliseconds late it is. Turns fall
 *  on multiples of the gap, so that an idle process wakes once for all of them; the first comes within one gap. */
export function every(clock: Clock, gapMs: number, action: (lateMs: number) => void): Cancel {
  let due = 0;
  const plan = (): Cancel => {
    const now = clock.monotonic();
    due = (Math.floor(Math.max(now, due) / gapMs) + 1) * gapMs;
    return clock.schedule(due - now, turn);
  };
  const turn = (): void => {
    const lateMs = Math.max(0, clock.monotonic() - due);
    cancel = plan();
    action(lateMs);
  };
  let cancel = plan();
  return () => cancel();
}
