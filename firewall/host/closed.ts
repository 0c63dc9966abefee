import type { Kernel } from "../../kernel/kernel.ts";
import { type ClosedChain, readClosedChains } from "../../kernel/nft/closed.ts";

/** Chains of firewalld, ufw and iptables, which the agent opens by itself. */
const OPENED: readonly { readonly table: string; readonly chain: RegExp }[] = [
  { table: "firewalld", chain: /./ },
  { table: "filter", chain: /^(?:INPUT|FORWARD)$/ },
];
/** A rule that names our tunnel shows that somebody has thought of us. */
const TUNNEL = "vtep";

/** Chains of this host that drop what containers send, unless somebody changes them: a site's own rules, which are its
 *  own to change. With `isAgentOpening` those that the agent opens aren't among them. */
export function closedChains(kernel: Kernel, isAgentOpening: boolean): ClosedChain[] {
  return readClosedChains((action) => kernel.enter(action)).filter(({ family, table, chain }) => {
    if (isAgentOpening && OPENED.some((one) => one.table === table && one.chain.test(chain))) return false;
    return kernel.nftables.table(family, table)?.includes(TUNNEL) !== true;
  });
}

/** What lets containers through such a chain, as commands for a shell. */
export function openingCommands({ family, table, chain, hook }: ClosedChain): string[] {
  const links = ['iifname "vtep*"', 'iifname "m-*"', 'iifname "d-*"'];
  const more =
    hook === "forward" ? ['oifname "m-*"', 'oifname "d-*"'] : ["udp dport { 62501, 64000 }", "tcp dport 62501"];
  return [...links, ...more].map((match) => `nft 'insert rule ${family} ${table} ${chain} ${match} accept'`);
}
