import { EchoSocket } from "../kernel/echo.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { probe } from "../kernel/probe.ts";
import { equalIp, type Ip } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { pollUntil } from "../lib/poll.ts";

/** Allows for one lost SYN. */
export const PROBE_TIMEOUT_MS = 2000;
const PING_INTERVAL_MS = 100;

interface Prober {
  readonly kernel: Kernel;
  readonly clock: Clock;
}

/**
 * Returns true if a kernel answers at the tunnel address `to`. Only a host that has run that node's agent since it
 * booted has this address. A firewall may drop pings, so the probe also connects to the node's gossip port. Throws a
 * NetError if this host lacks its own tunnel address `from`.
 */
export async function probeTunnel(prober: Prober, from: Ip, to: Ip, gossipPort: number): Promise<boolean> {
  const socket = prober.kernel.enter(() => EchoSocket.open(from));
  let hasTcpAnswer = false;
  // Without a TCP socket, the pings decide.
  probe(prober, to, gossipPort, PROBE_TIMEOUT_MS).then(
    ({ result }) => {
      hasTcpAnswer = result === "connected" || result === "ECONNREFUSED";
    },
    () => {},
  );
  const hasAnswered = (): boolean => {
    if (hasTcpAnswer || socket.receive().some((echo) => echo.type === "reply" && equalIp(echo.from, to))) return true;
    socket.send(to, 0, new Uint8Array(0), 0);
    return false;
  };
  try {
    return await pollUntil(prober.clock, PROBE_TIMEOUT_MS, hasAnswered, { fixedMs: PING_INTERVAL_MS });
  } finally {
    socket.close();
  }
}
