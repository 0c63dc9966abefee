import {
  isOwnTable,
  type Packet,
  type RuleEvent,
  type SeenEvent,
  type TracedProtocol,
} from "../../kernel/trace/events.ts";
import { explainCondition, explainDrop } from "./drops.ts";
import type { Evidence, Explanation, NodeEvidence } from "./model.ts";
import { findLastSighting, type Located, locateEvents, ofType } from "./route.ts";
import { explainDiversion, explainLegacy, explainRule, withoutStrings } from "./rules.ts";
import { type Conclusion, describePacket, describePlace, describeSighting } from "./wording.ts";

interface Case {
  readonly evidence: Evidence;
  readonly protocol: TracedProtocol;
  /** Ordered by stage. */
  readonly events: readonly Located[];
  readonly servers: readonly string[];
}

type Found = readonly [at: Located, conclusion: Conclusion] | undefined;

/**
 * Returns the observed cause of a flow's failure, or else the last point where its packets were seen. `evidence` must
 * contain only the flow's events (`selectFlow`). `servers` are the addresses at which the flow should arrive, if known.
 */
export function explain(evidence: Evidence, servers: readonly string[] = []): Explanation {
  const input = { evidence, protocol: evidence.flow.protocol, events: locateEvents(evidence), servers };
  const notes = evidence.nodes.flatMap(listNotes);
  const found = findUnexpectedTarget(input) ?? findRule(input) ?? findAnswer(input) ?? findFailure(input);
  if (found === undefined) {
    const traced = evidence.nodes.filter(({ gap }) => gap === undefined).map(({ node }) => node);
    const cause = traced.length === 0 ? "no node could capture the flow" : `no packet was seen on ${listNodes(traced)}`;
    return { kind: "unseen", cause, notes };
  }
  const [{ node, namespace, event }, conclusion] = found;
  const container = namespace.container && { container: namespace.container.name };
  return { ...conclusion, node, ...container, direction: event.packet.direction, notes };
}

function listNodes(names: readonly string[]): string {
  return `${names.length === 1 ? "node" : "nodes"} ${names.join(", ")}`;
}

function listNotes({ node, gap, limits, namespaces }: NodeEvidence): string[] {
  if (gap !== undefined) return [`no evidence from node ${node}: ${gap.cause}`];
  const lost = namespaces.some(({ isTruncated }) => isTruncated) ? ["the capture is incomplete"] : [];
  return [...limits, ...lost].map((limit) => `node ${node}: ${limit}`);
}

/** Lists foreign DNAT rules that lead neither to a known server nor, as for a sidecar, to the same container. */
function listForeignDnat({ events, servers }: Case): Located<RuleEvent>[] {
  const isInternal = ({ namespace, event: { target, packet } }: Located<RuleEvent>) =>
    namespace.container !== undefined &&
    (target?.address === packet.destination || /^(?:127\.|::1$)/.test(target?.address ?? ""));
  return ofType(events, "rule").filter((at) => {
    const { verdict, table, text = "", target } = at.event;
    // IPVS and iptables-legacy also translate addresses, possibly right after a rule that merely accepts the packet.
    const isNat = verdict === "dnat" && /dnat|redirect|netmap/i.test(withoutStrings(text));
    return isNat && !isOwnTable(table) && !isInternal(at) && !servers.includes(target?.address ?? "");
  });
}

/** Finds a DNAT rule that takes the request away from the known servers, even if its target answers. */
function findUnexpectedTarget(input: Case): Found {
  const { servers, events, protocol } = input;
  const at = listForeignDnat(input).at(-1);
  if (servers.length === 0 || at === undefined) return undefined;
  const { destination } = at.event.packet;
  // A server with a host's address may be a port that Docker publishes. Any other rule may lead to a virtual IP.
  const isPlausible = servers.includes(destination)
    ? !isContainer(input, destination)
    : events.some(({ event: { packet } }) => isRequestTo(packet, servers));
  return isPlausible ? undefined : [at, explainDiversion(at, protocol)];
}

function isRequestTo({ direction, isTunnel, destination }: Packet, addresses: readonly string[]): boolean {
  return direction === "request" && !isTunnel && addresses.includes(destination);
}

function isContainer({ evidence }: Case, address: string | undefined): boolean {
  const namespaces = evidence.nodes.flatMap((node) => node.namespaces);
  return namespaces.some(({ container }) => container !== undefined && container.name === address);
}

function findRule({ events, protocol }: Case): Found {
  const drops = ofType(events, "rule").filter((at) => isFatal(at) && !at.event.packet.isReset);
  const at = drops.find(({ event }) => event.packet.direction === "request") ?? drops[0];
  return at && [at, explainRule(at, protocol)];
}

function isFatal({ event, namespace: { events, isTruncated } }: Located<RuleEvent>): boolean {
  const { direction } = event.packet;
  if (event.verdict === "dnat") return false;
  if (event.verdict === "queue") {
    const rest = events.slice(events.indexOf(event));
    return !isTruncated && findLastSighting(rest, direction) === undefined;
  }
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

function isDelivery({ family, hook, position, packet }: SeenEvent): boolean {
  return family !== "bridge" && hook === "input" && position === "end" && !packet.isTunnel;
}

function findAnswer({ events, protocol }: Case): Found {
  const at = ofType(events, "seen").findLast(
    ({ event, stage }) =>
      event.packet.direction === "reply" && stage >= 2 && !event.packet.isReset && isDelivery(event),
  );
  if (at === undefined) return undefined;
  const cause = `${describePacket(at.event.packet, protocol)} reached the client ${describePlace(at)}`;
  return [at, { kind: "answered", cause }];
}

/** Examines the reply if the server sent one, and otherwise the request. */
function findFailure(input: Case): Found {
  const isAnswer = ({ event: { packet } }: Located) =>
    packet.direction === "reply" && !packet.isTunnel && !packet.isReset;
  const direction = input.events.some(isAnswer) ? "reply" : "request";
  const events = input.events.filter(({ event }) => event.packet.direction === direction);
  const last = ofType(events, "seen").at(-1);
  // Other packets of the flow got further than a drop at an earlier stage, so that drop is not the cause.
  const rest = events.filter(
    ({ stage, node }) => last === undefined || stage > last.stage || (stage === last.stage && node === last.node),
  );
  return (
    (direction === "request" ? findDeadTarget(input, last) : undefined) ??
    findFirst(ofType(rest, "condition"), (at) => explainCondition(at, input.protocol, events)) ??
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

/** Reports a DNAT rule that may be legitimate only if no container or local socket received the packet. */
function findDeadTarget(input: Case, last: Located<SeenEvent> | undefined): Found {
  const at = listForeignDnat(input).at(-1);
  if (at === undefined || last === undefined) return undefined;
  if (isContainer(input, at.event.target?.address) || last.stage === 3 || isDelivery(last.event)) return undefined;
  if (isRequestTo(last.event.packet, input.servers)) return undefined;
  return [at, explainDiversion(at, input.protocol)];
}

function findLegacyDrop({ protocol }: Case, last: Located<SeenEvent> | undefined): Found {
  if (last?.event.position !== "before-legacy" || last.namespace.isTruncated) return undefined;
  return [last, explainLegacy(last, protocol)];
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
  return { kind: "last-seen", cause: `${describePacket(event.packet, protocol)} was last seen ${point}${suffix}` };
}
