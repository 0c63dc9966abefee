import type { Clock } from "../lib/clock.ts";
import type { Retries } from "../lib/retries.ts";

/** Returns the clock for one run of a feature. Its periodic work ends with `signal`, and its errors are findings. */
export function createFeatureClock(parent: Clock, feature: string, retries: Retries, signal: AbortSignal): Clock {
  const problems = new Map<object, string>();
  return {
    now: () => parent.now(),
    monotonic: () => parent.monotonic(),
    schedule: (delayMs, action) => parent.schedule(delayMs, action),
    ...(parent.rest && { rest: parent.rest }),
    scope: {
      parent,
      signal,
      report(timer, problem) {
        if (problem !== undefined) problems.set(timer, problem);
        else if (!problems.delete(timer)) return;
        const [first] = problems.values();
        retries.note(`run the periodic work of feature ${feature}`, first);
      },
    },
  };
}
