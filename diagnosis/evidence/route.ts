import type { Direction, Packet, SeenEvent } from "../../kernel/trace/events.ts";
import { matchAttempt } from "./attempt.ts";
import type { CapturedFlow, Evidence, EvidenceEvent, NamespaceEvidence, NodeEvidence } from "./model.ts";

/** An event with the namespace in which it happened. */
export interface Located<Event extends EvidenceEvent = EvidenceEvent> {
  readonly event: Event;
  readonly node: string;
  readonly namespace: NamespaceEvidence;
  /** The progress in the packet's direction, from 0 (the sending container) to 3 (the receiving container). */
  readonly stage: number;
}

/**
 * Removes the events of other clients that use the same port. The kernel selects packets by port alone, because SNAT
 * changes the client's address.
 */
export function selectFlow(evidence: Evidence): Evidence {
  const { flow } = evidence;
  const clients = findClientAddresses(evidence);
  const sourcePort = flow.sourcePort ?? evidence.nodes.find((node) => node.sourcePort !== undefined)?.sourcePort;
  const all = evidence.nodes.flatMap(({ namespaces }) => namespaces.flatMap(({ events }) => events));
  const isOfAttempt = flow.sourcePort === undefined ? matchAttempt(all, sourcePort) : () => true;
  const belongs = ({ packet }: EvidenceEvent) =>
    isOfAttempt(packet) && (packet.isTunnel || clients.has(clientOf(packet)));
  const nodes = evidence.nodes.map((node) => selectEvents(node, belongs));
  // The peers capture for longer than the client's node, so they can also see an earlier or a later transmission.
  const isLocal = flow.sourcePort === undefined && nodes[0] !== undefined && hasSentNothing(nodes[0]);
  return {
    flow: { ...flow, sourcePort },
    nodes: nodes.map((node, index) => (isLocal && index > 0 ? selectEvents(node, () => false) : node)),
  };
}

function selectEvents(node: NodeEvidence, isSelected: (event: EvidenceEvent) => boolean): NodeEvidence {
  return { ...node, namespaces: node.namespaces.map((each) => ({ ...each, events: each.events.filter(isSelected) })) };
}

/** Returns true if the trace proves that no request left the client's node during its capture. */
function hasSentNothing({ namespaces }: NodeEvidence): boolean {
  const host = namespaces.find(({ container }) => container === undefined);
  if (host?.isTraced !== true || host.isTruncated) return false;
  // A packet that the flow cache forwards is seen only in its container.
  const witnesses = findLastSighting(host.events, "request") === undefined ? namespaces : [host];
  return !witnesses.some(({ events }) =>
    events.some(
      (event) => event.type === "seen" && event.packet.direction === "request" && event.hook === "postrouting",
    ),
  );
}

function clientOf({ direction, source, destination }: Packet): string {
  return direction === "request" ? source : destination;
}

/** Returns the client's address and the addresses that SNAT replaced it with. */
function findClientAddresses({ flow, nodes }: Evidence): Set<string> {
  const clients = new Set(flow.source === undefined ? [] : [flow.source]);
  const namespaces = nodes.flatMap((node) => node.namespaces);
  // The second pass covers a translation in a namespace that is listed before the one that the packet came from.
  for (const { events } of [...namespaces, ...namespaces]) addClients(clients, events, flow);
  return clients;
}

function addClients(clients: Set<string>, events: readonly EvidenceEvent[], flow: CapturedFlow): void {
  const traceIds = new Set<number | undefined>();
  for (const event of events) {
    const { packet } = event;
    if (packet.direction !== "request" || packet.isTunnel) continue;
    const traceId = "traceId" in event ? event.traceId : undefined;
    const isSeed = flow.source === undefined && packet.destination === flow.destination;
    if (isSeed || traceIds.has(traceId)) clients.add(packet.source);
    if (traceId !== undefined && clients.has(packet.source)) traceIds.add(traceId);
  }
}

/** Lists all events in the order of their stage. Events of one stage keep their order. */
export function locateEvents({ nodes }: Evidence): Located[] {
  const located = nodes.flatMap(({ node, namespaces }, index) =>
    namespaces.flatMap((namespace) =>
      namespace.events.map((event) => ({ event, node, namespace, stage: findStage(event, namespace, index === 0) })),
    ),
  );
  return located.sort((a, b) => a.stage - b.stage);
}

function findStage(event: EvidenceEvent, { container, events }: NamespaceEvidence, isClientNode: boolean): number {
  const { direction } = event.packet;
  if (container === undefined) return isClientNode === (direction === "request") ? 1 : 2;
  // A container that connects to its own virtual IP is at both ends.
  if ("hook" in event) return event.hook === "output" || event.hook === "postrouting" ? 0 : 3;
  if (event.type === "condition") return 3;
  const last = findLastSighting(events, direction);
  return last?.hook === "output" || last?.hook === "postrouting" ? 0 : 3;
}

export function findLastSighting(events: readonly EvidenceEvent[], direction: Direction): SeenEvent | undefined {
  return events.findLast((event): event is SeenEvent => event.type === "seen" && event.packet.direction === direction);
}

export function ofType<Type extends EvidenceEvent["type"]>(events: readonly Located[], type: Type) {
  return events.filter((each): each is Located<Extract<EvidenceEvent, { type: Type }>> => each.event.type === type);
}
