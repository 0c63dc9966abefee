// Time limits in tests only detect hangs. Assert the product's own deadlines on the fake clock, and measure speed in
// the benchmarks.

const DEFAULT_HANG_SECONDS = 180;
/** Limit for one wait or one command. Lower it with `HANG_SECONDS` to see a failure sooner. */
export const HANG_MS = Number(process.env["HANG_SECONDS"] ?? DEFAULT_HANG_SECONDS) * 1000;
/** Limit for one test or hook. It exceeds HANG_MS so that a stuck wait reports its own error first. */
export const TEST_LIMIT_MS = 5 * Math.max(HANG_MS, DEFAULT_HANG_SECONDS * 1000);
/** Client timeout for a request that must succeed. It is below HANG_MS so that a wait outlasts a lost request. */
export const REPLY_SECONDS = 60;
export const REPLY_MS = REPLY_SECONDS * 1000;
/** Client timeout for a request that must go unanswered, or that a wait repeats. Its expiry must never fail a test. */
export const PROBE_SECONDS = 2;
export const PROBE_MS = PROBE_SECONDS * 1000;

const MIN_POLL_MS = 5;
/** Pause between attempts, as a multiple of an attempt's duration. It leaves CPU time for the awaited process. */
const POLL_BACKOFF = 2;

/** Repeats `attempt` until its result is accepted or `limitMs` has passed, and returns the last result. */
export async function pollUntil<T>(
  attempt: () => T | Promise<T>,
  accepts: (value: T) => boolean,
  { limitMs = HANG_MS, minPauseMs = MIN_POLL_MS } = {},
): Promise<{ readonly value: T; readonly isAccepted: boolean }> {
  const deadline = performance.now() + limitMs;
  for (;;) {
    const startedAt = performance.now();
    const value = await attempt();
    const isAccepted = accepts(value);
    if (isAccepted || performance.now() > deadline) return { value, isAccepted };
    await Bun.sleep(Math.max(minPauseMs, pauseMs(startedAt)));
  }
}

/** Polls until `condition` holds. `detail` names the condition, or returns diagnostics for the timeout error. */
export async function until(
  condition: () => boolean | Promise<boolean>,
  detail: string | (() => unknown),
): Promise<void> {
  if ((await pollUntil(condition, Boolean)).isAccepted) return;
  throw new Error(`timed out after ${HANG_MS} ms: ${typeof detail === "string" ? detail : await detail()}`);
}

/** Repeats `attempt` until it stops throwing and returns its result. On timeout, throws its last error. */
export async function retry<T>(attempt: () => T | Promise<T>): Promise<T> {
  const deadline = performance.now() + HANG_MS;
  for (;;) {
    const startedAt = performance.now();
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await Bun.sleep(pauseMs(startedAt));
  }
}

/** Blocking variant of {@link retry}, for changes that the kernel or another process makes. */
export function retrySync<T>(attempt: () => T): T {
  const deadline = performance.now() + HANG_MS;
  for (;;) {
    const startedAt = performance.now();
    try {
      return attempt();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    Bun.sleepSync(pauseMs(startedAt));
  }
}

function pauseMs(startedAt: number): number {
  return Math.max(MIN_POLL_MS, POLL_BACKOFF * (performance.now() - startedAt));
}
