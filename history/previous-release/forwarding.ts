import { isForwarding } from "../../firewall/forwarding/sysctls.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { AGENT_TABLE, RULE_PRIORITIES } from "../../kernel/packet-path/identifiers.ts";
import { IP_KEYWORD } from "../../kernel/packet-path/rules/fields.ts";
import type { Family } from "../../lib/address.ts";
import { tryOr } from "../../lib/error.ts";

/**
 * Returns true if an agent has needed forwarding since the boot, and nothing shows that another program has enabled it.
 * Release 0.5.0 kept no record of who enabled forwarding.
 */
export function mayHaveEnabledForwarding(kernel: Kernel, family: Family): boolean {
  const hasOverlay = kernel
    .rules(family)
    .some((rule) => rule.table === AGENT_TABLE && rule.priority === RULE_PRIORITIES.overlay);
  return hasOverlay && isForwarding(kernel, family) && !tryOr(() => hasRoutingFirewall(kernel, family), false);
}

/** Docker and ufw filter forwarded traffic with the FORWARD policy. firewalld enables forwarding if it masquerades. */
function hasRoutingFirewall({ nftables }: Kernel, family: Family): boolean {
  const chains = nftables.outline(IP_KEYWORD[family], "filter")?.chains ?? [];
  if (chains.some(({ name, dropping }) => name === "FORWARD" && dropping)) return true;
  // bun-ignore TS100058 The pattern depends on the family.
  return new RegExp(`nfproto ipv${family} .*\\bmasquerade\\b`).test(nftables.table("inet", "firewalld") ?? "");
}
