import type { ConditionEvent, EvidenceEvent } from "../../diagnosis/evidence/model.ts";
import { findLastSighting } from "../../diagnosis/evidence/route.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { readPeerMac } from "../../kernel/link-netns.ts";
import { listForeignPriorities } from "../../kernel/range-filter/clsact.ts";
import { lookUpRoutes } from "../../kernel/route-lookup.ts";
import { SocketDiag } from "../../kernel/socket-diag.ts";
import type { DropEvent, Packet, SeenEvent, TracedProtocol } from "../../kernel/trace/events.ts";
import { equalIp, formatIp, parseIp } from "../../lib/address.ts";
import type { AttachedContainer } from "./containers.ts";

// The kernel stops some packets without a drop reason, or with one that has several meanings. These functions read the
// state that applies at the packet's last point. They also work on kernels without drop reasons.

/** Examines the host's forwarding path for both directions of the flow. */
export function inspectHost(
  kernel: Kernel,
  events: readonly EvidenceEvent[],
  containers: readonly AttachedContainer[],
): ConditionEvent[] {
  return (["request", "reply"] as const).flatMap((direction) => {
    const last = findLastSighting(events, direction);
    if (last === undefined) return [];
    const routed = findLastSighting(
      events.filter((event) => event.type === "seen" && event.family !== "bridge"),
      direction,
    );
    const target = containers.find(({ addresses }) => addresses.includes(last.packet.destination));
    const found =
      (target && (findWrongMac(kernel, last, target) ?? findHairpinOff(last, target))) ??
      (routed && findForwardingOff(kernel, last, routed));
    return found ?? [];
  });
}

function findWrongMac(kernel: Kernel, last: SeenEvent, { ports }: AttachedContainer): ConditionEvent | undefined {
  const { packet } = last;
  // A frame that the bridge passes up to the host is addressed to the bridge.
  if (packet.destinationMac === undefined || last.hook !== "postrouting") return undefined;
  const macs = ports.map(({ index }) => kernel.enter(() => readPeerMac(index)));
  if (macs.length === 0 || macs.includes(undefined) || macs.includes(packet.destinationMac)) return undefined;
  return { type: "condition", condition: "wrong-mac", packet, value: macs[0] };
}

function findHairpinOff(last: SeenEvent, { ports }: AttachedContainer): ConditionEvent | undefined {
  const port = ports.find(({ name }) => name === last.incoming);
  const isAtBridge = last.family === "bridge" && last.hook === "prerouting" && last.position === "end";
  if (!isAtBridge || port?.bridgePort?.hairpin !== false) return undefined;
  return { type: "condition", condition: "hairpin-off", packet: last.packet, device: port.name };
}

function findForwardingOff(kernel: Kernel, last: SeenEvent, routed: SeenEvent): ConditionEvent | undefined {
  const { hook, position, incoming, packet } = routed;
  // With br_netfilter, the bridge's input hook follows the IP prerouting hook.
  const isAtRouting = hook === "prerouting" && position === "end" && (last === routed || last.hook === "input");
  if (!isAtRouting || incoming === undefined) return undefined;
  const destination = parseIp(packet.destination);
  const scope = destination.family === 4 ? `ipv4/conf/${incoming}` : "ipv6/conf/all";
  if (kernel.sysctl(`net/${scope}/forwarding`) !== "0") return undefined;
  if (kernel.addresses().some(({ address }) => equalIp(address.ip, destination))) return undefined;
  return { type: "condition", condition: "forwarding-off", packet, device: incoming };
}

/** Examines the namespace that `request` was delivered to, if the server sent no reply. */
export function inspectServer(kernel: Kernel, request: Packet, protocol: TracedProtocol): ConditionEvent[] {
  const [to, from] = [parseIp(request.source), parseIp(request.destination)];
  const [route] = kernel.enter(() => lookUpRoutes([{ to, from }]));
  if (route === undefined) return [{ type: "condition", condition: "no-return-route", packet: request }];
  if (protocol !== "tcp") return [];
  const diag = kernel.enter(() => SocketDiag.open());
  try {
    const listener = diag
      .overflowing(request.destinationPort)
      .find(({ ip, isDual }) =>
        ip.value === 0n ? ip.family === from.family || isDual : formatIp(ip) === request.destination,
      );
    if (listener === undefined) return [];
    return [{ type: "condition", condition: "accept-queue-full", packet: request, value: String(listener.queued) }];
  } finally {
    diag.close();
  }
}

/** Identifies the filter behind a tc drop. The kernel does not name it, so it must be the device's only one. */
export function inspectFilters(kernel: Kernel, drops: readonly DropEvent[]): ConditionEvent[] {
  const drop = drops.findLast(({ reason }) => reason === "TC_INGRESS" || reason === "TC_EGRESS");
  const link = drop?.device === undefined ? undefined : kernel.link(drop.device);
  if (drop === undefined || link === undefined) return [];
  const priorities = listForeignPriorities(kernel, link, drop.reason === "TC_INGRESS" ? "ingress" : "egress");
  if (priorities.length !== 1) return [];
  return [
    { type: "condition", condition: "tc-filter", packet: drop.packet, device: link.name, value: `${priorities}` },
  ];
}
