import type { Kernel, Link, Operation } from "../kernel/kernel.ts";
import { NetError } from "../lib/error.ts";
import { type NetworkGuard, READY_SET } from "../lib/net/network-guard.ts";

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
    reason: `the agent has not installed the network's rules in nftables table inet ${table}`,
    remedy: "try again later; run `dcos-net status` to check that the agent is running",
  });
}

/**
 * Returns the change, if any, that gives a bridge the options of its guard. LLDP frames pass no firewall hook, so an
 * address binding alone would not keep the bridge from learning a forged MAC address.
 */
export function planBridgeOptions({ name, bridge }: Link, guard: NetworkGuard | undefined): Operation[] {
  const wanted = {
    callsNetfilter: guard?.bridgeNetfilter === true,
    noLinkLocalLearning: guard?.bindAddresses === true,
  };
  const { callsNetfilter = false, noLinkLocalLearning = false } = bridge ?? wanted;
  if (callsNetfilter === wanted.callsNetfilter && noLinkLocalLearning === wanted.noLinkLocalLearning) return [];
  return [{ do: "link.set", dev: name, set: { bridge: wanted } }];
}

/** A bridge that a plugin or the Docker driver has just created would lack its options until the agent's next pass. */
export function ensureBridgeOptions(
  kernel: Kernel,
  { bindAddresses, bridgeNetfilter }: NetworkGuard,
  name: string,
): void {
  // A runtime's cached configuration may be outdated, so only the agent disables an option.
  const bridge = {
    ...(bridgeNetfilter && { callsNetfilter: true }),
    ...(bindAddresses && { noLinkLocalLearning: true }),
  };
  if (bindAddresses || bridgeNetfilter) kernel.apply([{ do: "link.set", dev: name, set: { bridge } }]);
}
