import type { Kernel } from "../../kernel/kernel.ts";
import { type DefaultDenyChain, readDefaultDenyChains } from "../../kernel/nft/default-deny.ts";
import { buildAllowCommands, type RequiredTraffic } from "./allow.ts";

/** The firewalld, ufw and iptables chains to which the agent adds accept rules automatically. */
const MANAGED_CHAINS: readonly { readonly table: string; readonly chain: RegExp }[] = [
  { table: "firewalld", chain: /./ },
  { table: "filter", chain: /^(?:INPUT|FORWARD)$/ },
];
const TUNNEL = "vtep";
/** If a table mentions the tunnel or an overlay bridge, assume that the operator has configured it for dcos-net. */
const MENTION = /vtep|"[md]-(?:\*|dcos)"/;
/** Name patterns of the overlay bridges. */
export const BRIDGE_PATTERNS: readonly string[] = ["m-*", "d-*"];

/** The ports that a node serves. A static cluster has no gossip. */
export interface RequiredPorts {
  readonly vxlan: number;
  readonly gossip: number | undefined;
  readonly dns: number;
}

/**
 * Returns the chains that drop container traffic until the operator changes them. If `isAgentOpening` is true, excludes
 * the chains to which the agent adds accept rules automatically.
 */
export function findBlockingChains(kernel: Kernel, isAgentOpening: boolean): DefaultDenyChain[] {
  return readDefaultDenyChains((action) => kernel.enter(action)).filter(({ family, table, chain }) => {
    if (isAgentOpening && MANAGED_CHAINS.some((managed) => managed.table === table && managed.chain.test(chain)))
      return false;
    return !MENTION.test(kernel.nftables.table(family, table) ?? "");
  });
}

/** Returns shell commands that allow the traffic that dcos-net needs through the chain. */
export function buildRequiredRules({ hook, ...chain }: DefaultDenyChain, ports: RequiredPorts): string[] {
  const { vxlan, gossip, dns } = ports;
  const required: RequiredTraffic[] =
    hook === "forward"
      ? [{ type: "containers", links: [...BRIDGE_PATTERNS, `${TUNNEL}*`, "dcos-wg"] }]
      : [
          { type: "port", protocols: ["udp"], port: vxlan },
          ...(gossip === undefined ? [] : [{ type: "port", protocols: ["tcp", "udp"], port: gossip } as const]),
          { type: "dns", links: BRIDGE_PATTERNS, port: dns, isResponse: false },
        ];
  const obstacle = { ...chain, program: "nftables", isOutgoing: false, position: "start" } as const;
  return required.flatMap((traffic) => buildAllowCommands(obstacle, traffic));
}
