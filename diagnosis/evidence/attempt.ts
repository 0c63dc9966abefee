import type { Packet } from "../../kernel/trace/events.ts";
import type { CapturedFlow, EvidenceEvent } from "./model.ts";

// A capture without the client's port sees many connection attempts. These functions reduce it to one.

/** Returns the client's port in the first attempt without a reply, or else in the first attempt. */
export function selectAttempt(flow: CapturedFlow, events: readonly EvidenceEvent[]): number | undefined {
  const { source, destination, destinationPort } = flow;
  const requests = events
    .map(({ packet }) => packet)
    .filter(
      (packet) => packet.direction === "request" && !packet.isTunnel && packet.destinationPort === destinationPort,
    )
    .filter((packet) => packet.source === (source ?? packet.source))
    .filter((packet) => packet.destination === (destination ?? packet.destination));
  const answered = new Set(events.filter(isAnswer).map(({ packet }) => packet.destinationPort));
  return (requests.find(({ sourcePort }) => !answered.has(sourcePort)) ?? requests[0])?.sourcePort;
}

function isAnswer(event: EvidenceEvent): boolean {
  const { direction, isTunnel, isReset } = event.packet;
  if (event.type !== "seen" || direction !== "reply" || isTunnel || isReset) return false;
  return event.family !== "bridge" && event.hook === "input" && event.position === "end";
}

/**
 * Returns a test for the packets of one attempt. A trace does not show the ports inside a tunnel packet. However, its
 * outer source port is a hash of the inner flow, and the sender's events show the two packets in succession.
 */
export function matchAttempt(events: readonly EvidenceEvent[], port: number | undefined): (packet: Packet) => boolean {
  const outerPorts = new Set<number>();
  for (const [index, event] of events.entries()) {
    const previous = events[index - 1];
    // On the receiver, the packet after one that has left is an incoming packet of another attempt.
    const isSent = event.packet.isTunnel && "hook" in event && event.hook === "output";
    const hasLeft = previous?.type === "seen" && previous.hook === "postrouting" && isInner(previous.packet, port);
    if (isSent && hasLeft && event.packet.direction === previous.packet.direction)
      outerPorts.add(event.packet.sourcePort);
  }
  return (packet) => isInner(packet, port) || (packet.isTunnel && outerPorts.has(packet.sourcePort));
}

/** Returns a test for the tunnel packets that may carry one attempt, from the events of a single node. */
export function matchCarriers(events: readonly EvidenceEvent[], port: number | undefined): (packet: Packet) => boolean {
  const [own, others] = [new Set<number>(), new Set<number>()];
  for (const [index, event] of events.entries()) {
    if (event.type !== "seen" || !event.packet.isTunnel) continue;
    const offset = { "output start": -1, "input end": 1 }[`${event.hook} ${event.position}` as string];
    const inner = offset === undefined ? undefined : events[index + offset]?.packet;
    if (inner?.isTunnel === false && inner.direction === event.packet.direction)
      (isInner(inner, port) ? own : others).add(event.packet.sourcePort);
  }
  return ({ isTunnel, sourcePort }) => isTunnel && (own.has(sourcePort) || !others.has(sourcePort));
}

function isInner({ isTunnel, direction, sourcePort, destinationPort }: Packet, port = 0): boolean {
  return !isTunnel && (direction === "request" ? sourcePort : destinationPort) === port;
}
