import type { Ip } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { beginConnect } from "./connect.ts";
import type { Kernel } from "./kernel.ts";
import { lookUpRoutes } from "./route-lookup.ts";

/** The result of a connection attempt: `connected`, `no answer` (timeout) or an errno name. */
export interface ProbeResult {
  readonly result: string;
  readonly milliseconds: number;
}

/** The namespace to connect from and the clock that times the attempt. */
interface Prober {
  readonly kernel: Kernel;
  readonly clock: Pick<Clock, "monotonic">;
}

/**
 * The minimum poll interval. The interval grows to a tenth of the elapsed time, because slow attempts rarely succeed.
 */
const POLL_INTERVAL_MS = 2;

/**
 * Opens a TCP connection from the namespace and closes it immediately. Times out after `limitMs`. Throws a NetError if
 * no socket is available.
 */
export async function probe({ kernel, clock }: Prober, ip: Ip, port: number, limitMs: number): Promise<ProbeResult> {
  const start = clock.monotonic();
  const elapsedMs = (): number => clock.monotonic() - start;
  const connecting = kernel.enter(() => beginConnect(ip, port));
  try {
    for (;;) {
      const outcome = connecting.outcome();
      // An overlay's `unreachable` route gives the same error as a missing neighbor, but means that no route exists.
      if (outcome === "EHOSTUNREACH" && kernel.enter(() => lookUpRoutes([{ to: ip }]))[0] === undefined)
        return { result: "ENETUNREACH", milliseconds: elapsedMs() };
      if (outcome !== undefined) return { result: outcome, milliseconds: elapsedMs() };
      // Callers compare this value and it appears in JSON output, so it must not be reworded.
      if (elapsedMs() > limitMs) return { result: "no answer", milliseconds: elapsedMs() };
      await Bun.sleep(Math.max(POLL_INTERVAL_MS, elapsedMs() / 10));
    }
  } finally {
    connecting.close();
  }
}

export function isNoRoute(result: string): boolean {
  return result === "ENETUNREACH";
}
