import { beginConnect } from "../kernel/connect.ts";
import type { Kernel } from "../kernel/kernel.ts";
import type { Ip } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";

/** What came of trying to connect: `connected`; `no answer` within the time; or the errno name of the refusal. */
export interface Probed {
  readonly result: string;
  readonly milliseconds: number;
}

/** From where a connection is tried, and what tells how long it takes. */
interface Prober {
  readonly kernel: Kernel;
  readonly clock: Pick<Clock, "monotonic">;
}

/** The socket is looked at after so long, or after a tenth of the time so far: most that are slow never answer. */
const POLL_INTERVAL_MS = 2;

/** Opens a TCP connection from a kernel's namespace, and closes it at once. An attempt without answer ends after
 *  `limitMs`. Throws a NetError when no socket is available. */
export async function probe({ kernel, clock }: Prober, ip: Ip, port: number, limitMs: number): Promise<Probed> {
  const start = clock.monotonic();
  const took = (): number => clock.monotonic() - start;
  const connecting = kernel.enter(() => beginConnect(ip, port));
  try {
    for (;;) {
      const outcome = connecting.outcome();
      if (outcome !== undefined) return { result: outcome, milliseconds: took() };
      // Callers compare this value and it appears in JSON output, so it must not be reworded.
      if (took() > limitMs) return { result: "no answer", milliseconds: took() };
      await Bun.sleep(Math.max(POLL_INTERVAL_MS, took() / 10));
    }
  } finally {
    connecting.close();
  }
}

/** True for the errno name that says that there is no way to the address. */
export function isNoRoute(result: string): boolean {
  return result === "ENETUNREACH";
}
