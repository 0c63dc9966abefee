import type { Flow } from "../kernel/conntrack/conntrack.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { endFlows, endUnansweredFlows } from "../kernel/packet-path/conntrack/end-flows.ts";
import { contains, equalIp, formatIp, type Ip, parseIp, parsePrefix } from "../lib/address.ts";
import type { FirewallElement, FirewallTable } from "./commands.ts";
import { listExemptions, MASQUERADE } from "./masquerade.ts";
import type { RestorePlan } from "./restore-plan.ts";

const UDP = 17;
const LOOPBACK = parsePrefix("127.0.0.0/8");

// Correct entries must stay. If the server sent next, it would recreate its entry in reverse, which misleads policies.

/**
 * Deletes the conntrack entries that were created while rules were missing or stale. An outbound flow that started
 * without masquerading would otherwise stay untranslated for as long as the container keeps sending.
 */
export function flushFlowsAfterRestore(kernel: Kernel, table: FirewallTable, plan: RestorePlan): void {
  const { restored, removed, chains } = plan;
  flushUdpFlows(kernel, { added: restored, removed });
  const family = table.family === "ip" ? 4 : 6;
  if (table !== MASQUERADE[family] || restored.length === 0) return;
  const exemptions = new Map(chains.map((chain) => [`goto ${chain.name}`, listExemptions(chain)]));
  const containers = new Map(restored.map(({ key, data }) => [key[0], exemptions.get(data[0] ?? "") ?? []]));
  endUnansweredFlows(
    kernel.conntrack,
    family,
    ({ source, destination }) =>
      containers.get(formatIp(source))?.every((exempt) => !contains(exempt, destination)) === true,
  );
}

/**
 * Deletes the UDP conntrack entries that changed host port mappings have made wrong. NAT rules apply only to a flow's
 * first packet, so an active UDP client would otherwise keep its old destination forever. TCP and SCTP recover
 * automatically.
 */
export function flushUdpFlows(
  kernel: Kernel,
  change: { readonly added?: readonly FirewallElement[]; readonly removed?: readonly FirewallElement[] },
): void {
  for (const family of [4, 6] as const) {
    const [added = [], removed = []] = [change.added, change.removed].map((elements) =>
      elements?.flatMap(parseUdpMapping).filter(({ address }) => address.family === family),
    );
    const mappings = [...added, ...removed];
    if (mappings.length === 0) continue;
    const local = kernel.addresses().map(({ address }) => address.ip);
    const isLocal = (ip: Ip) => contains(LOOPBACK, ip) || local.some((own) => equalIp(own, ip));
    const isWrong = (flow: Flow): boolean =>
      !added.some((mapping) => isSentTo(mapping, flow, isLocal) && isTranslatedBy(mapping, flow)) &&
      (mappings.some((mapping) => isSentTo(mapping, flow, isLocal)) ||
        removed.some((mapping) => isTranslatedBy(mapping, flow)));
    endFlows(kernel.conntrack, { family }, (flow) => flow.protocol === UDP && isWrong(flow));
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

/** Matches flows to the host port, with or without DNAT. Excludes forwarded flows to the same port on another host. */
function isSentTo({ hostPort, hostIp }: UdpMapping, flow: Flow, isLocal: (ip: Ip) => boolean): boolean {
  if (flow.destinationPort !== hostPort) return false;
  return hostIp === undefined ? isLocal(flow.destination) : equalIp(hostIp, flow.destination);
}

/** Also matches if the host no longer has the flow's destination. Excludes flows to the container's own address. */
function isTranslatedBy({ hostPort, address, port }: UdpMapping, flow: Flow): boolean {
  const leadsToContainer = flow.replySourcePort === port && equalIp(flow.replySource, address);
  return leadsToContainer && flow.destinationPort === hostPort && !equalIp(flow.destination, address);
}
