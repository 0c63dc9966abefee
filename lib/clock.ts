/** Cancels a scheduled action. Does nothing if the action has already run or been canceled. */
export type Cancel = () => void;

/** An injectable time source, so that tests can control time. */
export interface Clock {
  /** Unix time in milliseconds. The wall clock can jump, so use it only in messages and files. */
  now(): number;
  /** Monotonic time in milliseconds. Use it to measure all intervals. */
  monotonic(): number;
  /** Runs `action` once, after at least `delayMs`. */
  schedule(delayMs: number, action: () => void): Cancel;
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  schedule(delayMs, action) {
    const timer = setTimeout(action, delayMs);
    return () => clearTimeout(timer);
  },
};
