import type { Packet, RuleEvent, SeenEvent } from "../../kernel/trace/events.ts";
import { type Case, type DnsServer, type Found, isDelivery } from "./case.ts";
import { addCircumstances } from "./circumstances.ts";
import { explainDrop } from "./drops.ts";
import { explainFault } from "./faults.ts";
import type { Evidence, Explanation, NodeEvidence } from "./model.ts";
import { findLastSighting, type Located, locateEvents, ofType } from "./route.ts";
import { explainLegacy, explainRule } from "./rules.ts";
import { findRewrite, findUnexpectedTarget } from "./translation.ts";
import {
  type Conclusion,
  describePacket,
  describePlace,
  describeSighting,
  formatEndpoint,
  suggest,
} from "./wording.ts";

/** No usable link has a smaller MTU than IPv6 requires. */
const MIN_MTU = 1280;

/**
 * Returns the observed cause of a flow's failure, or else the last point where its packets were seen. `evidence` must
 * contain only the flow's events (`selectFlow`). `servers` are the addresses at which the flow should arrive, if known.
 */
export function explain(
  evidence: Evidence,
  servers: readonly string[] = [],
  dnsServers: readonly DnsServer[] = [],
): Explanation {
  const input = { evidence, protocol: evidence.flow.protocol, events: locateEvents(evidence), servers, dnsServers };
  const notes = evidence.nodes.flatMap(listNotes);
  const found =
    findUnexpectedTarget(input) ?? traceBack(input, findRule(input) ?? findAnswer(input) ?? findFailure(input));
  if (found === undefined) {
    const traced = evidence.nodes.filter(({ gap }) => gap === undefined).map(({ node }) => node);
    const cause = traced.length === 0 ? "no node could capture the flow" : `no packet was seen on ${listNodes(traced)}`;
    return { kind: "unseen", cause, notes };
  }
  const [{ node, namespace, event }, conclusion] = found;
  const container = namespace.container && { container: namespace.container.name };
  return { ...conclusion, node, ...container, direction: event.packet.direction, notes };
}

/** Replaces a symptom with the earlier change or decision that led to it. */
function traceBack(input: Case, symptom: Found): Found {
  if (symptom === undefined || symptom[1].kind === "answered") return symptom;
  return findRewrite(input, symptom) ?? addCircumstances(input, symptom);
}

function listNodes(names: readonly string[]): string {
  return `${names.length === 1 ? "node" : "nodes"} ${names.join(", ")}`;
}

function listNotes({ node, gap, limits, namespaces }: NodeEvidence): string[] {
  if (gap !== undefined) return [`no evidence from node ${node}: ${gap.cause}`];
  const lost = namespaces.some(({ isTruncated }) => isTruncated) ? ["the capture is incomplete"] : [];
  return [...limits, ...lost].map((limit) => `node ${node}: ${limit}`);
}

function findRule(input: Case): Found {
  const drops = ofType(input.events, "rule").filter((at) => isFatal(at) && !at.event.packet.isReset);
  const at = drops.find(({ event }) => event.packet.direction === "request") ?? drops[0];
  return at && [at, explainRule(input, at)];
}

function isFatal({ event, namespace: { events, isTruncated } }: Located<RuleEvent>): boolean {
  const { direction } = event.packet;
  if (event.verdict === "queue" || event.verdict === "steal") {
    const rest = events.slice(events.indexOf(event));
    return !isTruncated && findLastSighting(rest, direction) === undefined;
  }
  if (event.verdict !== "drop") return false;
  // A bridge floods a frame to all ports. A dropped copy is harmless if another copy leaves the bridge.
  const mayBeCopy = event.family === "bridge" && event.hook !== "prerouting";
  const leavesBridge = (each: (typeof events)[number]) =>
    each.type === "seen" &&
    each.family === "bridge" &&
    each.hook === "postrouting" &&
    each.position === "end" &&
    each.packet.direction === direction &&
    each.packet.destination === event.packet.destination &&
    each.outgoing !== event.outgoing;
  return !(mayBeCopy && events.some(leavesBridge));
}

function findAnswer({ events, protocol }: Case): Found {
  const at = ofType(events, "seen").findLast(
    ({ event, stage }) =>
      event.packet.direction === "reply" && stage >= 2 && !event.packet.isReset && isDelivery(event),
  );
  if (at === undefined) return undefined;
  const { packet } = at.event;
  const cause = `${describePacket(packet, protocol)} reached the client ${describePlace(at)}`;
  const sent = ofType(events, "seen").find(
    ({ namespace, event }) =>
      namespace === at.namespace && event.packet.direction === "request" && !event.packet.isTunnel,
  )?.event;
  const isExpected = sent?.packet.destination === packet.source && sent.packet.destinationPort === packet.sourcePort;
  // A host that has forwarded the request keeps the reply only if it fails to undo its SNAT.
  if (sent !== undefined && sent.hook !== "output") return undefined;
  if (sent === undefined || isExpected) return [at, { kind: "answered", cause }];
  const expected = formatEndpoint(sent.packet.destination, sent.packet.destinationPort, protocol);
  return explainWrongSource(events, at, `${cause}, but the client expects a reply from ${expected}`);
}

/** A reply that only crosses a bridge misses the reverse NAT, unless br_netfilter is enabled. */
function explainWrongSource(events: readonly Located[], at: Located<SeenEvent>, cause: string): Found {
  const conclusion = { kind: "drop", reason: "wrong-source", cause } as const;
  const onHost = ofType(events, "seen").filter(
    ({ node, namespace, event }) =>
      node === at.node && namespace.container === undefined && event.packet.direction === "reply",
  );
  const [bridged] = onHost;
  if (bridged === undefined || onHost.some(({ event }) => event.family !== "bridge")) return [at, conclusion];
  const setting = `net.bridge.bridge-nf-call-${at.event.packet.source.includes(":") ? "ip6tables" : "iptables"}`;
  const fix = suggest(
    bridged,
    "pass bridged traffic through NAT",
    [`sysctl -w ${setting}=1`],
    "; this needs the module br_netfilter",
  );
  return [bridged, { ...conclusion, cause: `${cause}; the bridge forwards the reply without NAT`, ...fix }];
}

/** Examines the reply if the server sent one, and otherwise the request. */
function findFailure(input: Case): Found {
  const isAnswer = ({ event: { packet } }: Located) =>
    packet.direction === "reply" && !packet.isTunnel && !packet.isReset;
  const [client] = input.evidence.nodes;
  const direction = input.events.some(isAnswer) ? "reply" : "request";
  const events = input.events.filter(({ event }) => event.packet.direction === direction);
  const last = ofType(events, "seen").at(-1);
  // A node that saw no packet reports the routes of a client that is not there.
  const isOnPath = (node: string) => events.some((at) => at.node === node && at.event.type !== "condition");
  // Other packets of the flow got further than a drop at an earlier stage, so that drop is not the cause.
  const rest = events.filter(({ stage, node }) =>
    last === undefined
      ? isOnPath(node) || node === client?.node
      : isOnPath(node) && (stage > last.stage || (stage === last.stage && node === last.node)),
  );
  return (
    findFirst(ofType(rest, "condition"), (at) => explainFault(input, at)) ??
    findLegacyDrop(input, last) ??
    findFirst(ofType(rest, "drop").reverse(), (at) => explainDrop(at, input.protocol)) ??
    (direction === "request" ? findReset(input) : undefined) ??
    (last && [last, describeLastSighting(input, last)])
  );
}

function findFirst<T extends Located>(candidates: readonly T[], conclude: (at: T) => Conclusion | undefined): Found {
  for (const at of candidates) {
    const conclusion = conclude(at);
    if (conclusion !== undefined) return [at, conclusion];
  }
  return undefined;
}

function findLegacyDrop(input: Case, last: Located<SeenEvent> | undefined): Found {
  if (last?.event.position !== "before-legacy" || last.namespace.isTruncated) return undefined;
  return [last, explainLegacy(input, last)];
}

function findReset({ events, protocol }: Case): Found {
  const at = ofType(events, "seen").find(({ event: { packet } }) => packet.direction === "reply" && packet.isReset);
  if (at === undefined) return undefined;
  const cause = `${describePacket(at.event.packet, protocol)} is a TCP reset, first seen ${describePlace(at)}`;
  return [at, { kind: "last-seen", cause }];
}

function describeLastSighting({ evidence, protocol }: Case, last: Located<SeenEvent>): Conclusion {
  const { event } = last;
  const sawNothing = ({ namespaces }: NodeEvidence) =>
    namespaces.some(({ container, isTraced }) => container === undefined && isTraced) &&
    namespaces.every(({ events, isTruncated }) => !isTruncated && !findLastSighting(events, event.packet.direction));
  // A node cannot recognize a packet whose source port SNAT has changed.
  const port = event.packet.direction === "request" ? event.packet.sourcePort : event.packet.destinationPort;
  const isRecognizable = event.packet.isTunnel || port === evidence.flow.sourcePort;
  const hasLeft = event.hook === "postrouting" && event.family !== "bridge" && last.stage === 1 && isRecognizable;
  const blind = hasLeft ? evidence.nodes.filter(sawNothing).map(({ node }) => node) : [];
  const suffix = blind.length === 0 ? "" : `; it was not seen on ${listNodes(blind)}`;
  const point = `${describePlace(last)}, ${describeSighting(event)}`;
  const cause = `${describePacket(event.packet, protocol)} was last seen ${point}${suffix}`;
  if (blind.length === 0) return { kind: "last-seen", cause };
  const next = event.packet.isTunnel && { remedy: suggestForLostTunnelPacket(event.packet) };
  return { kind: "last-seen", cause, reason: "lost-between-nodes", ...next };
}

/** Suggests the next step for a tunnel packet that left one node and did not arrive at the other. */
function suggestForLostTunnelPacket({ bytes = 0, destinationPort }: Packet): string {
  const offload =
    "the network card may compute wrong checksums, as some virtual ones do: turn off the tunnel device's offload " +
    "with ethtool's option tx-checksum-ip-generic on both hosts";
  if (bytes > MIN_MTU)
    return `the packet has ${bytes} bytes, so compare the MTU of the network between the hosts with the setting overlay_mtu`;
  return `check that the firewalls between the hosts allow UDP port ${destinationPort}; if they do, or if pings between containers pass, ${offload}`;
}
