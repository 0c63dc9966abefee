import type { Cancel, Clock, ClockScope } from "./clock.ts";
import { runDueWork, scheduleWork } from "./due-work.ts";
import { messageOf } from "./error.ts";
import type { Pace } from "./rest.ts";

interface WakeUp {
  readonly actions: Set<() => void>;
  cancel: Cancel;
}

/** The pending wake-ups of each clock, by monotonic time. */
const wakeUps = new WeakMap<Clock, Map<number, WakeUp>>();

/** Runs `action` at the monotonic time `due`. All actions with the same time share one timer. */
function scheduleShared(clock: Clock, due: number, action: () => void): Cancel {
  const pending = wakeUps.getOrInsertComputed(clock, () => new Map());
  const wakeUp = pending.get(due) ?? startWakeUp(clock, pending, due);
  wakeUp.actions.add(action);
  return () => {
    if (!wakeUp.actions.delete(action) || wakeUp.actions.size > 0 || pending.get(due) !== wakeUp) return;
    pending.delete(due);
    wakeUp.cancel();
  };
}

function startWakeUp(clock: Clock, pending: Map<number, WakeUp>, due: number): WakeUp {
  const actions = new Set<() => void>();
  const run = (): void => {
    pending.delete(due);
    runDueWork(clock, actions);
  };
  // Timers truncate fractions of a millisecond.
  const wakeUp = { actions, cancel: clock.schedule(Math.max(0, Math.ceil(due - clock.monotonic())), run) };
  pending.set(due, wakeUp);
  return wakeUp;
}

/**
 * Runs `action` periodically until canceled, passing the delay of each run in milliseconds. Runs are aligned to
 * multiples of the interval, so that an idle process wakes once for all its timers. The first run occurs within one
 * interval. With a `Pace`, `action` also runs as soon as a rest ends.
 */
export function every(clock: Clock, gap: number | Pace, action: (lateMs: number) => void): Cancel {
  if (clock.scope !== undefined) return everyInScope(clock.scope, gap, action);
  const [activeMs, restMs] = typeof gap === "number" ? [gap, gap] : gap;
  const rest = restMs > activeMs ? clock.rest : undefined;
  let due = 0;
  const scheduleNext = (now: number): Cancel => {
    const gapMs = rest?.isResting ? restMs : activeMs;
    due = (Math.floor(Math.max(now, due) / gapMs) + 1) * gapMs;
    return scheduleShared(clock, due, tick);
  };
  const tick = (): void => {
    const now = clock.monotonic();
    const lateMs = Math.max(0, now - due);
    cancel = scheduleNext(now);
    action(lateMs);
  };
  let cancel = scheduleNext(clock.monotonic());
  const unsubscribe = rest?.subscribe(() => {
    if (rest.isResting) return;
    cancel();
    due = Math.floor(clock.monotonic());
    cancel = scheduleShared(clock, due, tick);
  });
  return () => {
    unsubscribe?.();
    cancel();
  };
}

function everyInScope(scope: ClockScope, gap: number | Pace, action: (lateMs: number) => void): Cancel {
  const stopTimer = every(scope.parent, gap, (lateMs) => runInScope(scope, cancel, () => action(lateMs)));
  const cancel = (): void => {
    stopTimer();
    scope.report(cancel, undefined);
    scope.signal.removeEventListener("abort", cancel);
  };
  if (scope.signal.aborted) cancel();
  else scope.signal.addEventListener("abort", cancel);
  return cancel;
}

/** Periodic work wakes an idle agent at multiples of this interval. */
export const WAKE_UP_MS = 500;

/** Like `scheduleWork`, but runs a delay of a second or more up to 500 ms early, to share a wake-up. */
export function scheduleWithin(clock: Clock, maxDelayMs: number, action: () => void): Cancel {
  if (maxDelayMs < 2 * WAKE_UP_MS) return scheduleWork(clock, maxDelayMs, action);
  const due = Math.floor((clock.monotonic() + maxDelayMs) / WAKE_UP_MS) * WAKE_UP_MS;
  return scheduleShared(clock.scope?.parent ?? clock, due, () => action());
}

/** Runs a timer's action unless the scope has ended, and reports its error to the scope. */
export function runInScope(scope: ClockScope | undefined, timer: object, action: () => void): void {
  if (scope?.signal.aborted) return;
  try {
    action();
    scope?.report(timer, undefined);
  } catch (error) {
    if (scope === undefined) throw error;
    scope.report(timer, messageOf(error));
  }
}
