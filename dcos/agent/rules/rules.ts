import { VIP_SETS } from "../../../l4lb/dataplanes/ipvs-sets.ts";
import type { Family } from "../../../lib/address.ts";
import { type Iptables, type IptablesRule, isListedAs } from "../../host/iptables.ts";

/** Distinguishes the agent's substitute for a rule from the rule that DC/OS's unit adds at each start. */
const OWN_COMMENT = "dcos-net-agent";
/** Docker, the Mesos port mapper and the CNI portmap plugin all select host port traffic with this match. */
const HOST_PORT_MATCH = "--dst-type LOCAL";

/** An iptables rule that a migrated host needs. */
export interface FixedRule {
  /** The rule that the agent adds and removes. */
  readonly rule: IptablesRule;
  /** The equivalent rule of DC/OS's unit. The agent never removes it, and needs no rule while it exists. */
  readonly original?: IptablesRule;
  readonly position: "first" | "last";
  /** The IP set that the rule refers to. Such a rule must precede the host port rules. */
  readonly set?: string;
}

const ACCEPT_ALL: IptablesRule = { family: 4, table: "filter", chain: "FORWARD", matches: [], target: "ACCEPT" };

/** Overrides the DROP policy that Docker sets. */
export const FORWARD_RULE: FixedRule = {
  rule: { ...ACCEPT_ALL, comment: OWN_COMMENT },
  original: ACCEPT_ALL,
  position: "last",
};

/** Makes replies from backends pass through this host, which restores the virtual IP as their source. */
export function buildMasqueradeRules(family: Family): FixedRule[] {
  const matches = ["-m", "ipvs", "--ipvs", "--vdir", "ORIGINAL", "--vmethod", "MASQ"];
  const rule = { family, table: "nat", chain: "POSTROUTING", matches, target: "MASQUERADE" } as const;
  if (family === 4) {
    const original = { ...rule, comment: "Minuteman-IPVS-IPTables-masquerade-rule" };
    return [{ rule: { ...rule, comment: OWN_COMMENT }, original, position: "first" }];
  }
  // DC/OS does not masquerade IPv6, so its connections may be untracked. Without --syn, the rule would change their
  // source address at their next packet.
  return [["tcp", "--syn"], ["udp"]].map((protocol) => ({
    rule: { ...rule, matches: ["-p", ...protocol, ...matches], comment: `${OWN_COMMENT}-${protocol[0]}` },
    position: "first",
  }));
}

/**
 * Virtual IPs are local addresses, so a host port with the same number would capture their traffic. The rules are
 * identical to the DC/OS daemon's, so that the agent and the daemon adopt each other's rules.
 */
export function buildExemptionRules(family: Family): FixedRule[] {
  const set = VIP_SETS[family];
  const matches = ["-m", "set", "--match-set", set, "dst,dst"];
  return ["PREROUTING", "OUTPUT"].map((chain) => ({
    rule: { family, table: "nat", chain, matches, comment: "Skip DC/OS L4LB traffic", target: "RETURN" },
    position: "first",
    set,
  }));
}

export function describeRule({ rule: { family, table, chain, target, comment } }: FixedRule): string {
  return `${family === 4 ? "iptables" : "ip6tables"} rule ${target} in ${table} ${chain} (${comment})`;
}

/** Leaves one effective copy of the rule in its chain. Returns true if it changed the chain. */
export async function ensureRule(iptables: Iptables, { rule, original, position, set }: FixedRule): Promise<boolean> {
  const lines = await iptables.list(rule);
  const copies = countCopies(rule, lines);
  const isNeeded = original === undefined || countCopies(original, lines) === 0;
  const earlier = lines.slice(
    0,
    Math.max(
      0,
      lines.findIndex((line) => isListedAs(rule, line)),
    ),
  );
  const isShadowed = set !== undefined && earlier.some((line) => line.includes(HOST_PORT_MATCH));
  if (copies === (isNeeded ? 1 : 0) && !isShadowed) return false;
  // iptables deletes the first copy, so add the rule after the deletions.
  for (let count = 0; count < copies; count++) await iptables.delete(rule);
  if (isNeeded) await iptables.add(rule, position);
  return true;
}

export async function hasRule(iptables: Iptables, { rule }: FixedRule): Promise<boolean> {
  return countCopies(rule, await iptables.list(rule)) > 0;
}

/** Removes every copy of the agent's rule. Returns true if there was one. */
export async function removeRule(iptables: Iptables, { rule }: FixedRule): Promise<boolean> {
  const copies = countCopies(rule, await iptables.list(rule));
  for (let count = 0; count < copies; count++) await iptables.delete(rule);
  return copies > 0;
}

function countCopies(rule: IptablesRule, lines: readonly string[]): number {
  return lines.filter((line) => isListedAs(rule, line)).length;
}
