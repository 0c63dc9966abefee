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
  const isInner = ({ isTunnel, direction, sourcePort, destinationPort }: Packet) =>
    !isTunnel && (direction === "request" ? sourcePort : destinationPort) === (port ?? 0);
  const outerPorts = new Set<number>();
  for (const [index, { packet }] of events.entries()) {
    const previous = events[index - 1];
    const hasLeft = previous?.type === "seen" && previous.hook === "postrouting" && isInner(previous.packet);
    if (packet.isTunnel && hasLeft && packet.direction === previous.packet.direction) outerPorts.add(packet.sourcePort);
  }
  return (packet) => isInner(packet) || (packet.isTunnel && outerPorts.has(packet.sourcePort));
}
