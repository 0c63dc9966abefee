import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";

/** A value that may become available only after the first calls arrive. */
export interface PendingValue<T> {
  /** Sets or replaces the value and wakes all waiters. */
  set(value: T): void;
  current(): T | undefined;
  /** Resolves once the value is set. Rejects with `unavailable` on timeout. */
  wait(): Promise<T>;
}

/**
 * `what` describes the value in errors. Docker holds locks during driver calls and never times out, so keep `limitMs`
 * well below the 15 s that Docker waits for an unavailable driver.
 */
export function createPendingValue<T>(clock: Clock, what: string, limitMs: number): PendingValue<T> {
  let value: T | undefined;
  const waiting = new Set<(value: T) => void>();
  return {
    set(newValue) {
      value = newValue;
      for (const resolve of waiting) resolve(newValue);
      waiting.clear();
    },
    current: () => value,
    wait() {
      if (value !== undefined) return Promise.resolve(value);
      return new Promise((resolve, reject) => {
        const finish = (newValue: T) => {
          cancel();
          resolve(newValue);
        };
        const cancel = clock.schedule(limitMs, () => {
          waiting.delete(finish);
          reject(
            new NetError("unavailable", {
              tried: `load ${what}`,
              reason: `timed out after ${limitMs} ms`,
              remedy: "run `dcos-net status` to see why the agent is not ready",
            }),
          );
        });
        waiting.add(finish);
      });
    },
  };
}
