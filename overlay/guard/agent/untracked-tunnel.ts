import type { Kernel } from "../../../kernel/kernel.ts";
import { listLegacyTables } from "../../../kernel/nft/legacy-tables.ts";

/**
 * A tracked tunnel packet always has the state `new`, because the two directions use different ports. Returns the
 * reason why the host's firewall may depend on that state, if there is one.
 */
export function findTrackingNeed(kernel: Kernel): string | undefined {
  if (kernel.enter(listLegacyTables).includes("filter")) return "the host uses iptables-legacy";
  const chain = kernel.nftables.findNewStateRule((table) => table.startsWith("dcos_"));
  return chain && `a rule in chain ${chain} matches the state new`;
}
