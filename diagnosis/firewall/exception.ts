import {
  buildAllowCommands,
  type FirewallProgram,
  mayOverride,
  placeBefore,
  type RequiredTraffic,
} from "../../firewall/host/allow.ts";
import type { RuleReference } from "../../kernel/trace/events.ts";

const IPTABLES_TABLES = ["filter", "raw", "mangle", "security", "nat"];
/** ufw appends a new rule to its user chain, so the rule cannot override a drop in that chain or in an earlier one. */
const UFW_EARLY_CHAIN = /^ufw6?-(?:user-|before-|not-local)/;
/** firewalld applies these policies and rich rules before a zone's open ports, or regardless of them. */
const FIREWALLD_OVERRIDING_CHAIN = /^filter_IN_(?:policy_|.+_(?:pre|deny)$)/;

export function isUfwChain(chain: string): boolean {
  return /^ufw6?-/.test(chain);
}

/** Returns the program that manages a rule. If the host is known to use ufw, ufw also manages the chain policies. */
export function identifyFirewall({ family, table, chain, handle }: RuleReference, hasUfw = false): FirewallProgram {
  if (table === "firewalld") return "firewalld";
  if (!["ip", "ip6"].includes(family) || !IPTABLES_TABLES.includes(table)) return "nftables";
  if (table === "filter" && isUfwChain(chain)) return "ufw";
  if (!/^[A-Z]/.test(chain)) return "nftables";
  return hasUfw && table === "filter" && handle === undefined ? "ufw" : "iptables";
}

/** Returns the commands that exempt the traffic from a rule, or undefined if only the operator may correct the rule. */
export function buildException(
  rule: RuleReference & { readonly program: FirewallProgram; readonly isOutgoing: boolean },
  traffic: RequiredTraffic,
): string[] | undefined {
  const isEarly = UFW_EARLY_CHAIN.test(rule.chain) || FIREWALLD_OVERRIDING_CHAIN.test(rule.chain);
  if (isEarly || !mayOverride(traffic, rule)) return undefined;
  return buildAllowCommands({ ...rule, position: placeBefore(rule.handle) }, traffic);
}
