import type { Flow } from "../kernel/conntrack.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { contains, equalIp, type Ip, parseIp, parsePrefix } from "../lib/address.ts";
import type { Files } from "../lib/files.ts";
import type { FirewallElement, FirewallEntry } from "./commands.ts";
import { addFirewall, gcFirewall, removeFirewall } from "./firewall.ts";
import type { Owner } from "./owner.ts";
import { HOST_PORTS } from "./portmap-rules.ts";

const UDP = 17;
const LOOPBACK = parsePrefix("127.0.0.0/8");

/**
 * Publishes a container's host ports: adds the entries, flushes stale UDP flows and allows access from the host's
 * loopback address. Throws `conflict` if a port is taken.
 */
export function openHostPorts(kernel: Kernel, files: Files, entries: readonly FirewallEntry[]): void {
  addFirewall(kernel, files, entries);
  flushUdpFlows(
    kernel,
    entries.flatMap(({ elements }) => elements),
  );
  for (const { table, chains, addresses } of entries) {
    const [address] = addresses;
    const device =
      table === HOST_PORTS[4] && chains.length > 0 && address !== undefined
        ? findEgressDevice(kernel, parseIp(address))
        : undefined;
    if (device !== undefined) allowLoopback(kernel, device);
  }
}

/** Removes an attachment's host ports. Entries record their owner, so no configuration or namespace is needed. */
export function closeHostPorts(kernel: Kernel, files: Files, owner: Owner): void {
  flushUdpFlows(kernel, removeFirewall(kernel, files, [HOST_PORTS[4], HOST_PORTS[6]], owner));
}

/** Removes the host ports on `network` whose owner is not in `valid`. */
export function gcHostPorts(
  kernel: Kernel,
  files: Files,
  network: string,
  valid: readonly Omit<Owner, "network">[],
): void {
  flushUdpFlows(kernel, gcFirewall(kernel, files, [HOST_PORTS[4], HOST_PORTS[6]], network, valid));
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

/**
 * Allows packets from 127.0.0.1 to leave through the container-facing `device`, which makes host ports reachable on
 * loopback. The guard chain in HOST_PORTS blocks the opposite direction.
 */
export function allowLoopback(kernel: Kernel, device: string): void {
  kernel.setSysctl(`net/ipv4/conf/${device}/route_localnet`, "1");
}

/** Returns the outgoing interface for `ip` in the main routing table, if any. */
function findEgressDevice(kernel: Kernel, ip: Ip): string | undefined {
  const routes = kernel.routes({ family: ip.family }).filter(({ dst }) => contains(dst, ip));
  return routes.sort((a, b) => b.dst.length - a.dst.length)[0]?.dev;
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
