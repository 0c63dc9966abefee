import { age } from "../../host/output.ts";
import { NetError } from "../../lib/error.ts";

/** Beyond this, ages that nodes tell each other, times of tokens and logs mislead. */
const MAX_MS = 60_000;

/** Throws a NetError when the clock of a member and this host's own are far apart. Both in milliseconds since 1970. */
export function checkClock(theirs: number, own: number, host: string): void {
  const ahead = own - theirs;
  if (Math.abs(ahead) <= MAX_MS) return;
  const time = new Date(theirs).toISOString().slice(0, 19).replace("T", " ");
  throw new NetError("conflict", {
    tried: "join",
    said: `this host's clock is ${age(Math.abs(ahead))} ${ahead > 0 ? "ahead of" : "behind"} that of ${host}`,
    remedy: `set the one that is wrong: timedatectl set-ntp true, or, if it is this one: date --utc --set='${time}'`,
  });
}
