import type { Flow } from "../kernel/conntrack.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { contains, equalIp, formatIp, type Ip, parseIp, parsePrefix } from "../lib/address.ts";
import type { FirewallElement, FirewallTable } from "./commands.ts";
import { MASQUERADE } from "./masquerade.ts";
import type { RestorePlan } from "./restore-plan.ts";

const UDP = 17;
const LOOPBACK = parsePrefix("127.0.0.0/8");

/**
 * Deletes the conntrack entries that were created while rules were missing or stale. An outbound flow that started
 * without masquerading would otherwise stay untranslated for as long as the container keeps sending.
 */
export function flushFlowsAfterRestore(kernel: Kernel, table: FirewallTable, { restored, removed }: RestorePlan): void {
  flushUdpFlows(kernel, [...restored, ...removed]);
  const family = table.family === "ip" ? 4 : 6;
  if (table !== MASQUERADE[family] || restored.length === 0) return;
  const containers = new Set(restored.map(({ key }) => key[0]));
  kernel.conntrack.deleteUnanswered(family, (source) => containers.has(formatIp(source)));
}

/**
 * Deletes UDP conntrack entries for the changed host port mappings in `elements`. NAT rules apply only to a flow's
 * first packet, so an active UDP client would otherwise keep its old destination forever. TCP and SCTP recover
 * automatically.
 */
export function flushUdpFlows(kernel: Kernel, elements: readonly FirewallElement[]): void {
  const mappings = elements.flatMap(parseUdpMapping);
  for (const family of [4, 6] as const) {
    const familyMappings = mappings.filter(({ address }) => address.family === family);
    if (familyMappings.length === 0) continue;
    const local = kernel.addresses().map(({ address }) => address.ip);
    const isLocal = (ip: Ip) => contains(LOOPBACK, ip) || local.some((own) => equalIp(own, ip));
    kernel.conntrack.delete(
      family,
      (flow) => flow.protocol === UDP && familyMappings.some((mapping) => matchesMapping(mapping, flow, isLocal)),
    );
  }
}

interface UdpMapping {
  readonly hostPort: number;
  /** Undefined for all addresses of the host. */
  readonly hostIp: Ip | undefined;
  /** The container's address. */
  readonly address: Ip;
  readonly port: number;
}

function parseUdpMapping({ set, key, data }: FirewallElement): UdpMapping[] {
  if (set !== "ports" && set !== "bound") return [];
  const [hostPort, protocol, hostIp] = key.toReversed();
  const [address, port] = data;
  if (protocol !== "udp" || address === undefined) return [];
  return [
    {
      hostPort: Number(hostPort),
      hostIp: hostIp === undefined ? undefined : parseIp(hostIp),
      address: parseIp(address),
      port: Number(port),
    },
  ];
}

/**
 * Matches flows to the host port, with or without DNAT, and flows whose replies come from the container. Excludes
 * forwarded flows to the same port on another host.
 */
function matchesMapping(mapping: UdpMapping, flow: Flow, isLocal: (ip: Ip) => boolean): boolean {
  const { hostPort, hostIp, address, port } = mapping;
  if (flow.replySourcePort === port && equalIp(flow.replySource, address)) return true;
  if (flow.destinationPort !== hostPort) return false;
  return hostIp === undefined ? isLocal(flow.destination) : equalIp(hostIp, flow.destination);
}
