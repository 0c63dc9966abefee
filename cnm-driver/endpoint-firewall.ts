import { ADDRESS_BINDING, buildBindingEntry } from "../firewall/address-binding.ts";
import { belongsTo, type FirewallEntry } from "../firewall/commands.ts";
import { buildDockerPortsEntry, DOCKER_PORTS } from "../firewall/docker-gateway.ts";
import { addFirewall, checkFirewall, removeFirewall, type TableCache } from "../firewall/firewall.ts";
import { flushUdpFlows } from "../firewall/flows.ts";
import { allowLoopback } from "../firewall/host-ports.ts";
import { wasFirewallUsed } from "../firewall/lock.ts";
import { buildMasqueradeEntries, MASQUERADE } from "../firewall/masquerade.ts";
import type { Owner } from "../firewall/owner.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, HOST_PORTS } from "../firewall/portmap-rules.ts";
import { clearAddresses, type Release, release } from "../firewall/release.ts";
import { leaseNetwork } from "../ipam/docker-network.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { formatIp, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { hostVethName } from "./endpoint-link.ts";
import type { DockerOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

/** With br_netfilter, NAT also sees bridged packets. As on Docker's bridges, a broadcast keeps its source address. */
const BROADCAST = parsePrefix("255.255.255.255/32");

/** The inputs for an endpoint's firewall entries. Traffic to `overlayRanges` is exempt from masquerading. */
export interface EndpointFirewallSpec {
  readonly network: NetworkRecord;
  readonly endpoint: EndpointRecord;
  readonly overlayRanges: readonly Prefix[];
  /** Also binds the endpoint's addresses to its bridge port. */
  readonly bindsAddresses?: boolean;
}

export const PORT_TABLES = [HOST_PORTS[4], HOST_PORTS[6], DOCKER_PORTS];
const TABLES = [MASQUERADE[4], MASQUERADE[6], ...PORT_TABLES, ADDRESS_BINDING];

export function buildFirewallSpec(
  network: NetworkRecord,
  endpoint: EndpointRecord,
  { overlayRanges, guard, bridge }: DockerOverlay,
): EndpointFirewallSpec {
  const bindsAddresses = guard?.bindAddresses === true && network.bridge === bridge;
  return { network, endpoint, overlayRanges, bindsAddresses };
}

/**
 * Replaces a joined endpoint's masquerading and host ports, or its entries in `tables` only. Throws `conflict` if
 * another container holds a port.
 */
export function addEndpointFirewall(kernel: Kernel, files: Files, spec: EndpointFirewallSpec, tables = TABLES): void {
  const entries = buildFirewallEntries(spec).filter(({ table }) => tables.includes(table));
  addFirewall(kernel, files, entries);
  flushUdpFlows(kernel, { added: entries.flatMap(({ elements }) => elements) });
  if (entries.some(({ table }) => table === HOST_PORTS[4])) allowLoopback(kernel, spec.network.bridge);
}

/** Returns true if all of the endpoint's firewall entries exist. */
export function hasEndpointFirewall(kernel: Kernel, spec: EndpointFirewallSpec, cache: TableCache): boolean {
  try {
    checkFirewall(kernel, buildFirewallEntries(spec), cache);
    return true;
  } catch (error) {
    if (error instanceof NetError && error.code === "not-found") return false;
    throw error;
  }
}

/** Runs the release operation for an endpoint. */
export function releaseEndpoint(
  kernel: Kernel,
  files: Files,
  overlay: string,
  endpoint: string,
  resources: Omit<Release, "isOwner">,
): void {
  release(kernel, files, { ...resources, isOwner: belongsTo(firewallOwner(overlay, endpoint)) });
}

/** Removes the firewall entries that a previous holder has left for a new endpoint's addresses. */
export function clearEndpointAddresses(kernel: Kernel, files: Files, overlay: string, endpoint: EndpointRecord): void {
  if (wasFirewallUsed(files)) clearAddresses(kernel, files, leaseNetwork(overlay, 4), listEndpointIps(endpoint));
}

export function listEndpointIps({ addresses }: EndpointRecord): Ip[] {
  return addresses.map((address) => parsePrefix(address).ip);
}

/** Removes the host ports only. */
export function closePorts(kernel: Kernel, files: Files, overlay: string, endpoint: string): void {
  flushUdpFlows(kernel, { removed: removeFirewall(kernel, files, PORT_TABLES, firewallOwner(overlay, endpoint)) });
}

/** Uses a separate network name so that CNI GC on the overlay does not remove Docker's entries. */
function firewallOwner(overlay: string, endpoint: string): Owner {
  return { network: leaseNetwork(overlay, 4), containerId: endpoint, ifname: "docker" };
}

function buildFirewallEntries(spec: EndpointFirewallSpec): FirewallEntry[] {
  const { network, endpoint, bindsAddresses } = spec;
  if (!endpoint.joined) return [];
  const entries = network.internal ? [] : buildNatEntries(spec);
  if (bindsAddresses !== true) return entries;
  const owner = firewallOwner(network.overlay, endpoint.id);
  return [...entries, buildBindingEntry(owner, hostVethName(endpoint.id), endpoint.mac, listEndpointIps(endpoint))];
}

function buildNatEntries({ network, endpoint, overlayRanges }: EndpointFirewallSpec): FirewallEntry[] {
  const owner = firewallOwner(network.overlay, endpoint.id);
  const addresses = endpoint.addresses.map(parsePrefix);
  const mappings = endpoint.ports.map(({ protocol, hostPort, containerPort, hostIp }) => ({
    protocol,
    hostPort,
    containerPort,
    ...(hostIp === undefined ? {} : { hostIp: parseIp(hostIp) }),
  }));
  const hostPorts = buildHostPortEntries({ owner, addresses, mappings, ...DEFAULT_NAT_OPTIONS });
  const [link, ipv4] = [endpoint.gateway?.link, addresses.find(({ ip }) => ip.family === 4)];
  const ipv4Ports = hostPorts.find(({ table }) => table === HOST_PORTS[4]);
  return [
    ...hostPorts,
    ...(link && ipv4 && mappings.length > 0
      ? [buildDockerPortsEntry(owner, link, formatIp(ipv4.ip), mappings, ipv4Ports)]
      : []),
    ...(network.masquerade
      ? buildMasqueradeEntries({ owner, addresses, excludes: [...overlayRanges, BROADCAST] })
      : []),
  ];
}
