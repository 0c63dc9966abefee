import { randomInt } from "node:crypto";

/** Below the ephemeral port range, so that no client takes the port before the server binds it. */
const RANGE = [12_000, 32_000] as const;
const given = new Set<number>();

/** Returns a currently unused TCP port on 127.0.0.1. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(...RANGE);
    if (given.has(port)) continue;
    given.add(port);
    try {
      Bun.listen({ hostname: "127.0.0.1", port, exclusive: true, socket: { data() {} } }).stop(true);
      return port;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
    }
  }
}
