import { formatAge } from "../../agent/cli/output.ts";
import { NetError } from "../../lib/error.ts";

/** A larger skew makes fact ages, token expiry times and log timestamps misleading. */
const MAX_SKEW_MS = 60_000;

/** Throws a NetError if the member's clock differs too much from this host's. Both are Unix time in milliseconds. */
export function checkClock(memberTime: number, localTime: number, host: string): void {
  const ahead = localTime - memberTime;
  if (Math.abs(ahead) <= MAX_SKEW_MS) return;
  const time = new Date(memberTime).toISOString().slice(0, 19).replace("T", " ");
  throw new NetError("conflict", {
    tried: "join",
    said: `this host's clock is ${formatAge(Math.abs(ahead))} ${ahead > 0 ? "ahead of" : "behind"} the clock on ${host}`,
    remedy: `run timedatectl set-ntp true on the host with the wrong time, or set this host's clock: date --utc --set='${time}'`,
  });
}
