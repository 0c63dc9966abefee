import type { Flow } from "../kernel/conntrack/conntrack.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { contains, equalIp, formatIp, type Ip, parseIp, parsePrefix } from "../lib/address.ts";
import { hasErrno } from "../lib/error.ts";
import type { FirewallElement, FirewallTable } from "./commands.ts";
import { listExemptions, MASQUERADE } from "./masquerade.ts";
import type { RestorePlan } from "./restore-plan.ts";

const UDP = 17;
/** A kernel without nf_conntrack_netlink rejects every request with one of these errors. */
const UNSUPPORTED = ["EINVAL", "EOPNOTSUPP", "EPROTONOSUPPORT"];
/** From this size on, decoding the whole conntrack table costs more than a second scan in the kernel. */
const MIN_FILTERED_FLOWS = 1000;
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
  kernel.conntrack.deleteUnanswered(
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
    kernel.conntrack.delete(family, (flow) => flow.protocol === UDP && isWrong(flow));
  }
}

/**
 * Deletes the conntrack entries from and to addresses that are being released. An entry would otherwise keep
 * translating and admitting its packets for the next container with the address.
 */
export function flushAddressFlows(kernel: Kernel, addresses: readonly Ip[]): void {
  if (addresses.length === 0) return;
  const count = Number(kernel.sysctl("net/netfilter/nf_conntrack_count"));
  if (count === 0) return;
  for (const [family, ips] of Map.groupBy(addresses, (ip) => ip.family)) {
    const values = new Set(ips.map(({ value }) => value));
    const isStale = ({ source, replySource }: Flow): boolean =>
      values.has(source.value) || values.has(replySource.value);
    const source = family === 4 && values.size === 1 && count >= MIN_FILTERED_FLOWS ? ips[0] : undefined;
    try {
      if (source === undefined) kernel.conntrack.delete(family, isStale);
      else
        for (const direction of ["original", "reply"] as const)
          kernel.conntrack.delete(family, isStale, { direction, source });
    } catch (error) {
      if (!UNSUPPORTED.some((errno) => hasErrno(error, errno))) throw error;
    }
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
