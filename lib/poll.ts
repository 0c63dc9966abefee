import type { Clock } from "./clock.ts";

const MIN_INTERVAL_MS = 3;
const MAX_INTERVAL_MS = 100;
/** Most changes take a few milliseconds, so the interval starts short and grows to this share of the elapsed time. */
const INTERVAL_RATIO = 0.1;

/** Waits until the condition is true. Returns false on timeout. */
export async function pollUntil(
  clock: Clock,
  timeoutMs: number,
  condition: () => boolean | Promise<boolean>,
  minIntervalMs = MIN_INTERVAL_MS,
): Promise<boolean> {
  const startedAt = clock.monotonic();
  while (!(await condition())) {
    const elapsedMs = clock.monotonic() - startedAt;
    if (elapsedMs >= timeoutMs) return false;
    const intervalMs = Math.min(MAX_INTERVAL_MS, Math.max(minIntervalMs, elapsedMs * INTERVAL_RATIO));
    await sleep(clock, Math.min(intervalMs, timeoutMs - elapsedMs));
  }
  return true;
}

export function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => clock.schedule(ms, resolve));
}
