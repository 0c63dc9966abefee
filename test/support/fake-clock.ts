import type { Cancel, Clock } from "../../lib/clock.ts";

interface Timer {
  readonly at: number;
  readonly action: () => void;
}

/** A clock that tests advance manually. */
export interface FakeClock extends Clock {
  /** Advances by `ms`, running due timers in order along with their promise continuations. */
  advance(ms: number): Promise<void>;
  /** Advances by `ms` inside a callback, to simulate synchronous work. */
  spend(ms: number): void;
  /** Steps the wall clock without advancing monotonic time. */
  setWallClock(ms: number): void;
  /** Returns the number of pending timers. */
  pending(): number;
}

export function fakeClock(wallMs = 1_800_000_000_000): FakeClock {
  let monotonic = 0;
  let wallOffset = wallMs;
  const timers = new Set<Timer>();
  const nextDue = (until: number) => [...timers].filter((timer) => timer.at <= until).sort((a, b) => a.at - b.at)[0];
  return {
    now: () => wallOffset + monotonic,
    monotonic: () => monotonic,
    schedule(delayMs, action): Cancel {
      const timer = { at: monotonic + Math.max(0, delayMs), action };
      timers.add(timer);
      return () => timers.delete(timer);
    },
    async advance(ms) {
      const until = monotonic + ms;
      await settle();
      for (let timer = nextDue(until); timer !== undefined; timer = nextDue(until)) {
        timers.delete(timer);
        monotonic = Math.max(monotonic, timer.at);
        timer.action();
        await settle();
      }
      monotonic = Math.max(monotonic, until);
    },
    spend(ms) {
      monotonic += ms;
    },
    setWallClock(ms) {
      wallOffset = ms - monotonic;
    },
    pending: () => timers.size,
  };
}

/** Runs pending promise continuations. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await Promise.resolve();
}
