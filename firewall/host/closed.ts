import type { Kernel } from "../../kernel/kernel.ts";
import { type DefaultDenyChain, readDefaultDenyChains } from "../../kernel/nft/default-deny.ts";

/** The firewalld, ufw and iptables chains to which the agent adds accept rules automatically. */
const MANAGED_CHAINS: readonly { readonly table: string; readonly chain: RegExp }[] = [
  { table: "firewalld", chain: /./ },
  { table: "filter", chain: /^(?:INPUT|FORWARD)$/ },
];
/** If a table mentions the tunnel device, assume that the operator has configured it for dcos-net. */
const TUNNEL = "vtep";
/** Name patterns of the links through which container traffic enters the host: the tunnels and the overlay bridges. */
export const CONTAINER_LINKS: readonly string[] = [`${TUNNEL}*`, "dcos-wg", "m-*", "d-*"];

/** The ports on which the nodes communicate. A static cluster has no gossip. */
export interface RequiredPorts {
  readonly vxlan: number;
  readonly gossip: number | undefined;
}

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
export function buildAllowCommands(
  { family, table, chain, hook }: DefaultDenyChain,
  { vxlan, gossip }: RequiredPorts,
): string[] {
  const links = CONTAINER_LINKS.map((link) => `iifname "${link}"`);
  const ports =
    gossip === undefined ? [`udp dport ${vxlan}`] : [`udp dport { ${gossip}, ${vxlan} }`, `tcp dport ${gossip}`];
  const hookMatches = hook === "forward" ? ['oifname "m-*"', 'oifname "d-*"'] : ports;
  return [...links, ...hookMatches].map((match) => `nft 'insert rule ${family} ${table} ${chain} ${match} accept'`);
}
