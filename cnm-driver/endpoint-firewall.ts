import type { FirewallEntry } from "../firewall/commands.ts";
import { addFirewall, checkFirewall, removeFirewall, type TableCache } from "../firewall/firewall.ts";
import { flushUdpFlows } from "../firewall/flows.ts";
import { allowLoopback, closeHostPorts } from "../firewall/host-ports.ts";
import { buildMasqueradeEntries, MASQUERADE } from "../firewall/masquerade.ts";
import type { Owner } from "../firewall/owner.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, HOST_PORTS } from "../firewall/portmap-rules.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { leaseNetwork } from "./lease.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

/** The inputs for an endpoint's firewall entries. Traffic to `overlayRanges` is exempt from masquerading. */
export interface EndpointFirewallSpec {
  readonly network: NetworkRecord;
  readonly endpoint: EndpointRecord;
  readonly overlayRanges: readonly Prefix[];
}

const TABLES = [MASQUERADE[4], MASQUERADE[6], HOST_PORTS[4], HOST_PORTS[6]];

/** Replaces a joined endpoint's masquerading and host ports. Throws `conflict` if another container holds a port. */
export function addEndpointFirewall(kernel: Kernel, files: Files, spec: EndpointFirewallSpec): void {
  const entries = buildFirewallEntries(spec);
  addFirewall(kernel, files, entries);
  flushUdpFlows(
    kernel,
    entries.flatMap(({ elements }) => elements),
  );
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

/** Removes the endpoint's masquerading and host ports. */
export function removeEndpointFirewall(kernel: Kernel, files: Files, overlay: string, endpoint: string): void {
  flushUdpFlows(kernel, removeFirewall(kernel, files, TABLES, firewallOwner(overlay, endpoint)));
}

/** Removes the host ports only. */
export function closePorts(kernel: Kernel, files: Files, overlay: string, endpoint: string): void {
  closeHostPorts(kernel, files, firewallOwner(overlay, endpoint));
}

/** Uses a separate network name so that CNI GC on the overlay does not remove Docker's entries. */
function firewallOwner(overlay: string, endpoint: string): Owner {
  return { network: leaseNetwork(overlay, 4), containerId: endpoint, ifname: "docker" };
}

function buildFirewallEntries({ network, endpoint, overlayRanges }: EndpointFirewallSpec): FirewallEntry[] {
  if (!endpoint.joined || network.internal) return [];
  const owner = firewallOwner(network.overlay, endpoint.id);
  const addresses = endpoint.addresses.map(parsePrefix);
  const mappings = endpoint.ports.map(({ protocol, hostPort, containerPort, hostIp }) => ({
    protocol,
    hostPort,
    containerPort,
    ...(hostIp === undefined ? {} : { hostIp: parseIp(hostIp) }),
  }));
  return [
    ...buildHostPortEntries({ owner, addresses, mappings, ...DEFAULT_NAT_OPTIONS }),
    ...(network.masquerade ? buildMasqueradeEntries({ owner, addresses, excludes: overlayRanges }) : []),
  ];
}
