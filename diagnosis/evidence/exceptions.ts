import { buildAllowCommands, formatSaveHint, type RequiredTraffic } from "../../firewall/host/allow.ts";
import type { RuleEvent, SeenEvent } from "../../kernel/trace/events.ts";
import { buildException, identifyFirewall } from "../firewall/exception.ts";
import type { Case } from "./case.ts";
import { CLUSTER_LINK } from "./model.ts";
import type { Located } from "./route.ts";
import { type Suggestion, suggest } from "./wording.ts";

// Suggests an exception in the host's firewall for the traffic that dcos-net needs, and for a port of the host.

export function suggestException(input: Case, at: Located<RuleEvent>): Suggestion | undefined {
  const { event } = at;
  const traffic = classifyPacket(input, at);
  if (traffic === undefined || event.verdict !== "drop") return undefined;
  const program = identifyFirewall(event, event.hasUfw);
  const commands = buildException({ ...event, program, isOutgoing: event.hook === "output" }, traffic) ?? [];
  if (commands.length === 0) return undefined;
  return suggest(at, describePurpose(traffic), commands, formatSaveHint(program));
}

/** The kernel does not name a legacy rule. An appended rule overrides nothing but the chain's policy. */
export function suggestLegacyException(input: Case, at: Located<SeenEvent>): Suggestion | undefined {
  const { hook, legacyTable: table = "filter", packet } = at.event;
  const traffic = classifyPacket(input, at);
  if (traffic === undefined || table !== "filter") return undefined;
  const chain = { family: packet.source.includes(":") ? "ip6" : "ip", table, chain: hook.toUpperCase() };
  const obstacle = { ...chain, program: "iptables-legacy", isOutgoing: hook === "output", position: "end" } as const;
  return suggest(at, "if the chain's policy drops the traffic, allow it", buildAllowCommands(obstacle, traffic));
}

function describePurpose(traffic: RequiredTraffic): string {
  if (traffic.type !== "service") return "allow only the traffic that dcos-net needs";
  return `if containers should reach port ${traffic.port} of the host, allow it`;
}

function classifyPacket(
  { dnsServers, protocol }: Case,
  at: Located<RuleEvent | SeenEvent>,
): RequiredTraffic | undefined {
  const { family, hook, incoming = "", outgoing = "", packet } = at.event;
  if (at.namespace.container !== undefined || family === "bridge") return undefined;
  if (packet.isTunnel) return { type: "port", protocols: ["udp"], port: packet.destinationPort };
  if (hook === "forward") {
    const links = [...new Set([incoming, outgoing])].sort();
    return links.every((link) => CLUSTER_LINK.test(link)) ? { type: "containers", links } : undefined;
  }
  const isResponse = packet.direction === "reply";
  const [link, server, port] = isResponse
    ? [outgoing, packet.source, packet.sourcePort]
    : [incoming, packet.destination, packet.destinationPort];
  const isDns = dnsServers.some((each) => each.address === server && each.port === port);
  if (hook !== (isResponse ? "output" : "input") || !CLUSTER_LINK.test(link)) return undefined;
  if (isDns) return { type: "dns", links: [link], port, isResponse };
  return isResponse || (protocol !== "tcp" && protocol !== "udp")
    ? undefined
    : { type: "service", link, protocol, port };
}
