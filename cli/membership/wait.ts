import { type Clock, systemClock } from "../../lib/clock.ts";
import { asNetError, type ErrorCode, NetError } from "../../lib/error.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { formatAge } from "../../lib/text/age.ts";

const RETRY_MS = 2000;
/**
 * Retry delay after a `busy` response. It is long because a member blocks an address after 20 rejections in a minute.
 */
const BUSY_RETRY_MS = 5000;
/** The errors that a booting or restarting member causes. `unsupported` includes a connection that closed early. */
const TRANSIENT_CODES: ReadonlySet<ErrorCode> = new Set(["unavailable", "timeout", "busy", "unsupported"]);

/** Repeats `attempt` for up to `waitMs` while the cluster is unavailable. Reports each new reason through `note`. */
export async function waitForCluster<T>(
  waitMs: number,
  note: (text: string) => void,
  attempt: () => Promise<T>,
  clock: Clock = systemClock,
): Promise<T> {
  const deadline = clock.monotonic() + waitMs;
  let lastReason = "";
  for (;;) {
    try {
      return await attempt();
    } catch (cause) {
      const { code, tried, reason: detail, message } = asNetError(cause);
      if (waitMs === 0 || !TRANSIENT_CODES.has(code)) throw cause;
      const remainingMs = deadline - clock.monotonic();
      if (remainingMs <= 0)
        throw new NetError("timeout", { tried: `join within ${formatAge(waitMs)}`, reason: message, cause });
      const reason = `cannot ${tried}: ${detail ?? code}`;
      if (reason !== lastReason) note(`waiting: ${reason}`);
      lastReason = reason;
      const delayMs = Math.min(remainingMs, code === "busy" ? BUSY_RETRY_MS : RETRY_MS);
      await sleep(clock, delayMs);
    }
  }
}
