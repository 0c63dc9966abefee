import type { Kernel } from "../kernel/kernel.ts";
import { NetError } from "../lib/error.ts";
import { type NetworkGuard, READY_SET } from "../lib/network-guard.ts";

/** The maximum wait for the agent's tables. Well below the 15 s that Docker waits for an unavailable driver. */
export const GUARD_WAIT_MS = 8000;
export const GUARD_POLL_MS = 50;

/** Returns the first required table whose rules do not cover the bridge yet. */
export function findMissingTable(kernel: Kernel, { tables }: NetworkGuard, bridge: string): string | undefined {
  return tables.find(
    (table) => !kernel.nftables.elements("inet", table, READY_SET)?.some(({ key }) => key[0] === bridge),
  );
}

export function missingTableError(network: string, table: string): NetError {
  return new NetError("unavailable", {
    tried: `attach a container to network ${network}`,
    said: `the agent has not installed the network's rules in nftables table inet ${table}`,
    remedy: "try again later; run `dcos-net status` to check that the agent is running",
  });
}

/** A bridge that a plugin or Docker has just created lacks this option until the agent's next pass. */
export function ensureBridgeNetfilter(kernel: Kernel, { bridgeNetfilter }: NetworkGuard, bridge: string): void {
  if (bridgeNetfilter !== true || kernel.link(bridge)?.bridge?.callsNetfilter === true) return;
  kernel.apply([{ do: "link.set", dev: bridge, set: { callsNetfilter: true } }]);
}
