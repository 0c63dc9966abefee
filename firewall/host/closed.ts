import type { Kernel } from "../../kernel/kernel.ts";
import { type DefaultDenyChain, readDefaultDenyChains } from "../../kernel/nft/default-deny.ts";

/** The firewalld, ufw and iptables chains to which the agent adds accept rules automatically. */
const MANAGED_CHAINS: readonly { readonly table: string; readonly chain: RegExp }[] = [
  { table: "firewalld", chain: /./ },
  { table: "filter", chain: /^(?:INPUT|FORWARD)$/ },
];
/** If a table mentions the tunnel device, assume that the operator has configured it for dcos-net. */
const TUNNEL = "vtep";

/**
 * Returns the chains that drop container traffic until the operator changes them. If `isAgentOpening` is true, excludes
 * the chains to which the agent adds accept rules automatically.
 */
export function findBlockingChains(kernel: Kernel, isAgentOpening: boolean): DefaultDenyChain[] {
  return readDefaultDenyChains((action) => kernel.enter(action)).filter(({ family, table, chain }) => {
    if (isAgentOpening && MANAGED_CHAINS.some((managed) => managed.table === table && managed.chain.test(chain)))
      return false;
    return kernel.nftables.table(family, table)?.includes(TUNNEL) !== true;
  });
}

/** Returns shell commands that allow container traffic through the chain. */
export function buildAllowCommands({ family, table, chain, hook }: DefaultDenyChain): string[] {
  const links = ['iifname "vtep*"', 'iifname "m-*"', 'iifname "d-*"'];
  const hookMatches =
    hook === "forward" ? ['oifname "m-*"', 'oifname "d-*"'] : ["udp dport { 62501, 64000 }", "tcp dport 62501"];
  return [...links, ...hookMatches].map((match) => `nft 'insert rule ${family} ${table} ${chain} ${match} accept'`);
}
