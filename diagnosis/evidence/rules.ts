import { hasPlainNames } from "../../firewall/host/allow.ts";
import {
  isOwnTable,
  type NeighborDrop,
  type RuleEvent,
  type RuleReference,
  type SeenEvent,
} from "../../kernel/trace/events.ts";
import { LAN_CHAIN } from "../../overlay/lan-filter.ts";
import { isUfwChain } from "../firewall/exception.ts";
import type { Case } from "./case.ts";
import { suggestException, suggestLegacyException } from "./exceptions.ts";
import type { Located } from "./route.ts";
import { buildCommand, type Conclusion, describePacket, describePlace, formatEndpoint, suggest } from "./wording.ts";

// Explains the verdicts of firewall rules.

/** The job of each table or chain of dcos-net that drops packets, and the command that shows more. */
const OWN_TABLES: readonly (readonly [prefix: string, name: string, remedy: string])[] = [
  ["dcos_policy", "network policy", "find the policy with `dcos-net policy denied`"],
  ["dcos_l4lb", "the layer 4 load balancer", "check the virtual IP and its backends with `dcos-net vip ls`"],
  [`dcos_overlay ${LAN_CHAIN}`, "the LAN filter", "publish the port, or add the client to the setting lan_clients"],
  ["dcos_overlay", "network isolation", "check the networks of both containers with `dcos-net network ls`"],
  ["dcos_transit", "the transit filter", "publish the port, or make the host a router as `dcos-net status` suggests"],
  ["dcos_mesos_dns", "the client filter of Mesos-DNS", "add the client to the setting lan_clients"],
  ["dcos_tunnel", "the tunnel's source filter", "check the sender's address with `dcos-net status`"],
  ["dcos_encryption", "overlay encryption", "check the peer with `dcos-net encryption status`"],
];

export function explainRule(input: Case, at: Located<RuleEvent>): Conclusion {
  const [{ event }, { protocol }] = [at, input];
  const rule = toRule(event);
  const packet = describePacket(event.packet, protocol);
  if (rule.isOwn) {
    const [, name = "dcos-net", remedy] =
      OWN_TABLES.find(([prefix]) => `${event.table} ${event.chain}`.startsWith(prefix)) ?? [];
    const cause = `${name} (${describeChain(event)}) ${describePlace(at)} refuses ${packet}`;
    return { kind: "rule", rule, cause, ...(remedy !== undefined && { remedy }) };
  }
  const isReject = /\breject\b/i.test(withoutStrings(rule.text));
  const verb =
    { queue: "hands a program", steal: "takes" }[event.verdict as string] ?? (isReject ? "rejects" : "drops");
  const suffix = event.verdict === "drop" ? "" : ", which is not seen again";
  const cause = `${describeRule(event)} ${describePlace(at)} ${verb} ${packet}${suffix}`;
  return { kind: "rule", rule, cause, ...(suggestException(input, at) ?? { remedy: suggestReview(at, event) }) };
}

/** A rule that leads to an unused address serves no traffic, so only such a rule gets a command. */
export function explainDiversion({ events, protocol }: Case, at: Located<RuleEvent>, suffix = ""): Conclusion {
  const { target, packet, family, table, chain, handle } = at.event;
  const endpoint = target && formatEndpoint(target.address, target.port, protocol);
  const conclusion = explainChange(at, `redirects ${describePacket(packet, protocol)} to ${endpoint}${suffix}`);
  const isUnused = events.some(
    ({ event }) => event.type === "condition" && event.condition === "no-owner" && event.address === target?.address,
  );
  if (!isUnused || !hasPlainNames(at.event)) return conclusion;
  const removal = `nft delete rule ${family} ${table} ${chain} handle ${handle}`;
  return { ...conclusion, ...suggest(at, "if the rule is stale, remove it", [removal]) };
}

/** Blames a rule that changes the packet. `effect` is the rest of the sentence. */
export function explainChange(at: Located<RuleEvent>, effect: string): Conclusion {
  const { event } = at;
  const cause = `${describeRule(event)} ${describePlace(at)} ${effect}`;
  return { kind: "diverted", rule: toRule(event), cause, remedy: suggestReview(at, event) };
}

/** Explains why `address` cannot be resolved. `at` is in the rule's namespace. */
export function explainNeighborDrop(at: Located, drop: NeighborDrop, address: string): Conclusion {
  const cause = `${describeRule(drop)} ${describePlace(at)} drops the ${address.includes(":") ? "NDP" : "ARP"} packets that resolve ${address}`;
  const rule = toRule(drop);
  return { kind: "rule", rule, cause, ...(!rule.isOwn && { remedy: suggestReview(at, drop) }) };
}

/** Explains a packet that entered an iptables-legacy table and did not leave it. */
export function explainLegacy(input: Case, at: Located<SeenEvent>): Conclusion {
  const { hook, legacyTable = "filter", packet } = at.event;
  const program = packet.source.includes(":") ? "ip6tables-legacy" : "iptables-legacy";
  const dropped = describePacket(packet, input.protocol);
  const listing = buildCommand(at, [`${program} -t ${legacyTable} -S`]);
  const exception = suggestLegacyException(input, at);
  return {
    kind: "drop",
    reason: "iptables-legacy",
    cause: `chain ${hook.toUpperCase()} of ${program} table ${legacyTable} ${describePlace(at)} drops ${dropped}`,
    ...exception,
    remedy: `${exception === undefined ? "" : `${exception.remedy}; otherwise, `}find the rule on node ${at.node}: \`${listing}\``,
  };
}

function suggestReview(at: Located, { chain, handle }: RuleReference): string {
  // ufw would overwrite a direct change of its chains.
  if (isUfwChain(chain))
    return `if this traffic should pass, correct ufw's rules ${describePlace(at)} (see ufw status numbered)`;
  const change = handle === undefined ? "allow it in" : `correct the rule with handle ${handle} in`;
  return `if this traffic should pass, ${change} chain ${chain} ${describePlace(at)}`;
}

function toRule({ family, table, chain, handle, text }: RuleReference): NonNullable<Conclusion["rule"]> {
  const fallback = handle === undefined ? "policy drop" : `handle ${handle}`;
  const isOwn = isOwnTable(table);
  return { family, table, chain, ...(handle !== undefined && { handle }), text: text ?? fallback, isOwn };
}

function describeChain({ family, table, chain }: RuleReference): string {
  return `chain ${chain} of table ${family} ${table}`;
}

export function describeRule({ family, table, chain, handle, text }: RuleReference): string {
  const rule = text === undefined ? `the rule with handle ${handle}` : `rule \`${text}\``;
  return `${handle === undefined ? "the policy" : rule} of chain ${chain} (table ${family} ${table})`;
}

/** Removes the free text of a rule, which may contain any word. */
export function withoutStrings(text: string): string {
  return text.replaceAll(/(?:comment|prefix) "[^"]*"/g, "");
}
