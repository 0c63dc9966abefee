import { findMissingTable, GUARD_POLL_MS, GUARD_WAIT_MS, missingTableError } from "../firewall/guard.ts";
import type { NetworkGuard } from "../lib/network-guard.ts";
import type { Call, Host } from "./protocol.ts";

/**
 * Waits until the agent's rules cover the bridge, and throws `unavailable` otherwise. The configuration files survive
 * a reboot but the rules do not, so a container that started before the agent would be unprotected.
 */
export function awaitGuard(call: Call, host: Host, guard: NetworkGuard, bridge: string, waitMs = GUARD_WAIT_MS): void {
  const deadline = host.clock.monotonic() + waitMs;
  for (;;) {
    const table = findMissingTable(host.kernel(), guard, bridge);
    if (table === undefined) return;
    if (host.clock.monotonic() >= deadline) throw missingTableError(call.network, table);
    Bun.sleepSync(GUARD_POLL_MS);
  }
}
