import {
  isOwnTable,
  type NeighborDrop,
  type RuleEvent,
  type RuleReference,
  type SeenEvent,
  type TracedProtocol,
} from "../../kernel/trace/events.ts";
import { quoteWord } from "../../lib/shell.ts";
import { CLUSTER_LINK } from "./model.ts";
import type { Located } from "./route.ts";
import { type Conclusion, describePacket, describePlace, formatEndpoint, suggest } from "./wording.ts";

// Explains the verdicts of firewall rules.

const SAVE_HINT = "; also update the firewall's configuration file";
/** Names that are safe in a command without quoting, for both the shell and nft. */
const PLAIN_NAME = /^[A-Za-z_][\w./-]*$/;
/** The final rule of a default-deny chain. Removing it would open the host, so the traffic is allowed instead. */
const UNCONDITIONAL = /^(?:counter |log(?: prefix "[^"]*")? )*(?:drop|reject|xt target "?REJECT)\b/;
const IPTABLES_TABLES = ["filter", "raw", "mangle", "security", "nat"];

/** The job of each table of dcos-net that drops packets, and the command that shows more. */
const OWN_TABLES: readonly (readonly [prefix: string, name: string, remedy: string])[] = [
  ["dcos_policy", "network policy", "find the policy with `dcos-net policy denied`"],
  ["dcos_l4lb", "the layer 4 load balancer", "check the virtual IP and its backends with `dcos-net vip ls`"],
  ["dcos_overlay", "network isolation", "check the networks of both containers with `dcos-net network ls`"],
  ["dcos_tunnel", "the tunnel's source filter", "check the sender's address with `dcos-net status`"],
  ["dcos_encryption", "overlay encryption", "check the peer with `dcos-net encryption status`"],
];

export function explainRule(at: Located<RuleEvent>, protocol: TracedProtocol): Conclusion {
  const { event } = at;
  const rule = toRule(event);
  const packet = describePacket(event.packet, protocol);
  if (rule.isOwn) {
    const [, name = "dcos-net", remedy] = OWN_TABLES.find(([prefix]) => event.table.startsWith(prefix)) ?? [];
    const cause = `${name} (${describeChain(event)}) ${describePlace(at)} refuses ${packet}`;
    return { kind: "rule", rule, cause, ...(remedy !== undefined && { remedy }) };
  }
  const isReject = /\breject\b/i.test(withoutStrings(rule.text));
  const verb =
    { queue: "hands a program", steal: "takes" }[event.verdict as string] ?? (isReject ? "rejects" : "drops");
  const suffix = event.verdict === "drop" ? "" : ", which is not seen again";
  const cause = `${describeRule(event)} ${describePlace(at)} ${verb} ${packet}${suffix}`;
  return { kind: "rule", rule, cause, ...suggestRuleFix(at, protocol) };
}

export function explainDiversion(at: Located<RuleEvent>, protocol: TracedProtocol, suffix = ""): Conclusion {
  const { target, packet } = at.event;
  const endpoint = target && formatEndpoint(target.address, target.port, protocol);
  return explainChange(at, `redirects ${describePacket(packet, protocol)} to ${endpoint}${suffix}`);
}

/** Blames a rule that changes the packet. `effect` is the rest of the sentence. */
export function explainChange(at: Located<RuleEvent>, effect: string): Conclusion {
  const { event } = at;
  return {
    kind: "diverted",
    rule: toRule(event),
    cause: `${describeRule(event)} ${describePlace(at)} ${effect}`,
    ...(hasPlainNames(event) && suggest(at, "if the rule is stale, remove it", [buildRemoval(event)])),
  };
}

/** Explains why `address` cannot be resolved. `at` is in the rule's namespace. */
export function explainNeighborDrop(at: Located, drop: NeighborDrop, address: string): Conclusion {
  const isIpv6 = address.includes(":");
  const cause = `${describeRule(drop)} ${describePlace(at)} drops the ${isIpv6 ? "NDP" : "ARP"} packets that resolve ${address}`;
  const conclusion = { kind: "rule", rule: toRule(drop), cause } as const;
  if (conclusion.rule.isOwn || !hasPlainNames(drop)) return conclusion;
  if (drop.handle !== undefined && !UNCONDITIONAL.test(drop.text ?? ""))
    return { ...conclusion, ...suggest(at, "remove the rule", [buildRemoval(drop)], SAVE_HINT) };
  return {
    ...conclusion,
    ...suggest(at, "allow neighbor discovery", [buildDiscoveryCommand(drop, isIpv6)], SAVE_HINT),
  };
}

function buildDiscoveryCommand({ family, table, chain }: RuleReference, isIpv6: boolean): string {
  const program = {
    arp: "arptables-nft -I CHAIN",
    bridge: `ebtables-nft -t ${table} -I CHAIN -p ${isIpv6 ? "IPv6 --ip6-protocol ipv6-icmp" : "ARP"}`,
    ip6: `ip6tables-nft -t ${table} -I CHAIN -p ipv6-icmp`,
  }[family];
  if (program !== undefined && IPTABLES_TABLES.includes(table) && /^(?:[A-Z]|ufw)/.test(chain))
    return `${program.replace("CHAIN", chain)} -j ACCEPT`;
  const match = isIpv6 ? "meta l4proto ipv6-icmp " : family === "arp" ? "" : "meta protocol arp ";
  return `nft insert rule ${family} ${table} ${chain} ${match}accept`;
}

/** Explains a packet that entered an iptables-legacy table and did not leave it. */
export function explainLegacy(at: Located<SeenEvent>, protocol: TracedProtocol): Conclusion {
  const { hook, legacyTable = "filter", packet } = at.event;
  const program = packet.source.includes(":") ? "ip6tables-legacy" : "iptables-legacy";
  const chain = hook.toUpperCase();
  const commands = buildIptablesCommands(program, legacyTable, chain, listMatches(at, protocol));
  const dropped = describePacket(packet, protocol);
  return {
    kind: "drop",
    reason: "iptables-legacy",
    cause: `chain ${chain} of ${program} table ${legacyTable} ${describePlace(at)} drops ${dropped}`,
    ...suggest(at, "allow the traffic", commands, SAVE_HINT),
  };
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

function hasPlainNames({ table, chain }: RuleReference): boolean {
  return PLAIN_NAME.test(table) && PLAIN_NAME.test(chain);
}

function buildRemoval({ family, table, chain, handle }: RuleReference): string {
  return `nft delete rule ${family} ${table} ${chain} handle ${handle}`;
}

function suggestRuleFix(at: Located<RuleEvent>, protocol: TracedProtocol): Pick<Conclusion, "remedy" | "command"> {
  const { event } = at;
  const { family, table, chain, handle, text = "" } = event;
  if (!hasPlainNames(event)) return { remedy: `allow the traffic in that chain on node ${at.node}` };
  const matches = listMatches(at, protocol);
  // firewalld owns its table, and its zones apply only to traffic that enters the host.
  const firewalld = table === "firewalld" ? buildFirewalldCommands(event, matches) : undefined;
  if (firewalld !== undefined) return suggest(at, "allow the traffic", firewalld);
  if (handle !== undefined && !UNCONDITIONAL.test(text))
    return suggest(at, "remove the rule", [buildRemoval(event)], SAVE_HINT);
  // iptables refuses to work on a table that contains rules in nft's own format.
  const isIptables = ["ip", "ip6"].includes(family) && IPTABLES_TABLES.includes(table) && /^(?:[A-Z]|ufw)/.test(chain);
  const commands = isIptables
    ? buildIptablesCommands(family === "ip" ? "iptables-nft" : "ip6tables-nft", table, chain, matches)
    : matches.map((match) => `nft insert rule ${family} ${table} ${chain} ${formatNftMatch(match)} accept`);
  return suggest(at, "allow the traffic", commands, SAVE_HINT);
}

type Match =
  | { readonly side: "in" | "out"; readonly link: string }
  | {
      readonly side: "sport" | "dport";
      readonly protocol: "tcp" | "udp";
      readonly port: number;
      readonly server?: string;
    }
  | { readonly side: "published"; readonly protocol: "tcp" | "udp"; readonly port: number }
  | { readonly side: "icmp"; readonly protocol: "icmp" | "ipv6-icmp" };

/**
 * Describes the class of traffic that the packet belongs to. Allowing only the probe would hide the fault from the
 * canary and leave the containers cut off.
 */
function listMatches(at: Located<RuleEvent | SeenEvent>, flow: TracedProtocol): Match[] {
  return listOutsiderMatches(at, flow) ?? listClassMatches(at.event, flow);
}

/** A client outside the cluster gets only its port, because allowing the bridge would expose all containers. */
function listOutsiderMatches(
  { event, namespace }: Located<RuleEvent | SeenEvent>,
  protocol: TracedProtocol,
): Match[] | undefined {
  const { hook, family, incoming, outgoing, packet } = event;
  const [clientLink, serverLink = "", server, port] =
    packet.direction === "request"
      ? [incoming, outgoing, packet.destination, packet.destinationPort]
      : [outgoing, incoming, packet.source, packet.sourcePort];
  const isOutsider = clientLink !== undefined && !CLUSTER_LINK.test(clientLink) && CLUSTER_LINK.test(serverLink);
  if (!isOutsider || hook !== "forward" || family === "bridge" || protocol === "icmp" || packet.isTunnel)
    return undefined;
  const original = namespace.events.find(
    (each) => each.type === "seen" && each.packet.direction === "request" && !each.packet.isTunnel,
  )?.packet;
  if (original !== undefined && (original.destination !== server || original.destinationPort !== port))
    return [{ side: "published", protocol, port: original.destinationPort }];
  return (["dport", "sport"] as const).map((side) => ({ side, protocol, port, server }));
}

function listClassMatches(
  { hook, incoming, outgoing, packet, family }: RuleEvent | SeenEvent,
  flow: TracedProtocol,
): Match[] {
  const link = [incoming, outgoing].filter((name) => name !== undefined && CLUSTER_LINK.test(name)).sort()[0];
  if (packet.isTunnel) return [{ side: "dport", protocol: "udp", port: packet.destinationPort }];
  if (link !== undefined && family !== "bridge") {
    const sides = hook === "forward" ? (["in", "out"] as const) : ([link === outgoing ? "out" : "in"] as const);
    // Replies pass the same chain, and enter it from another of the cluster's links.
    const links =
      hook === "forward" || hook === "input" || hook === "output" ? [link] : ["m-*", "d-*", "vtep*", "dcos-wg"];
    return links.flatMap((name) => sides.map((side) => ({ side, link: name })));
  }
  if (flow === "icmp") return [{ side: "icmp", protocol: packet.source.includes(":") ? "ipv6-icmp" : "icmp" }];
  const isRequest = packet.direction === "request";
  const port = isRequest ? packet.destinationPort : packet.sourcePort;
  const isOneWay = hook === "input" || hook === "output";
  const sides = isOneWay ? ([isRequest ? "dport" : "sport"] as const) : (["dport", "sport"] as const);
  return sides.map((side) => ({ side, protocol: flow, port }));
}

function formatNftMatch(match: Match): string {
  if ("link" in match) return `${match.side === "in" ? "iifname" : "oifname"} ${quoteWord(`"${match.link}"`)}`;
  if (!("port" in match)) return `meta l4proto ${match.protocol}`;
  if (match.side === "published")
    return `meta l4proto ${match.protocol} ct status dnat ct original proto-dst ${match.port}`;
  const { side, protocol, port, server } = match;
  const address = server && `${server.includes(":") ? "ip6" : "ip"} ${side[0]}addr ${server} `;
  return `${address ?? ""}${protocol} ${side} ${port}`;
}

function buildIptablesCommands(program: string, table: string, chain: string, matches: readonly Match[]): string[] {
  const format = (match: Match): string => {
    if ("link" in match) return `${match.side === "in" ? "-i" : "-o"} ${match.link.replace("*", "+")}`;
    if (!("port" in match)) return `-p ${match.protocol}`;
    if (match.side === "published")
      return `-p ${match.protocol} -m conntrack --ctstate DNAT --ctorigdstport ${match.port}`;
    const { side, protocol, port, server } = match;
    return `${server === undefined ? "" : `-${side[0]} ${server} `}-p ${protocol} --${side} ${port}`;
  };
  const option = table === "filter" ? "" : ` -t ${table}`;
  return matches.map((match) => `${program}${option} -I ${chain} ${format(match)} -j ACCEPT`);
}

function buildFirewalldCommands({ hook, incoming }: RuleEvent, [match]: readonly Match[]): string[] | undefined {
  const save = "firewall-cmd --runtime-to-permanent";
  if (incoming !== undefined && CLUSTER_LINK.test(incoming))
    return [`firewall-cmd --zone=trusted --change-interface=${incoming}`, save];
  if (hook !== "input" || match?.side !== "dport") return undefined;
  return [`firewall-cmd --add-port=${match.port}/${match.protocol}`, save];
}
