import { buildBindingEntry } from "../firewall/address-binding.ts";
import type { FirewallEntry } from "../firewall/commands.ts";
import { addFirewall, checkFirewall } from "../firewall/firewall.ts";
import { flushUdpFlows } from "../firewall/flows.ts";
import { allowLoopback } from "../firewall/host-ports.ts";
import { buildMacSpoofEntry } from "../firewall/macspoof.ts";
import { buildMasqueradeEntries } from "../firewall/masquerade.ts";
import type { PortMapping } from "../firewall/portmap-rules.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, HOST_PORTS } from "../firewall/portmap-rules.ts";
import { releasePreviousHolders } from "../firewall/release.ts";
import type { BridgeConfig } from "./bridge-config.ts";
import { gatewayLinkName } from "./bridge-vlan.ts";
import type { NetworkAttachment } from "./container-link.ts";
import type { Host } from "./protocol.ts";
import type { Result } from "./result.ts";

/** The inputs that determine an attachment's firewall entries. */
export interface FirewallRequest {
  readonly attachment: NetworkAttachment;
  readonly config: BridgeConfig;
  readonly ports: readonly PortMapping[];
  /** The ADD result. Its interfaces are the bridge, the host-side veth and the container interface, in that order. */
  readonly result: Result;
}

/** Installs the requested masquerading, host ports and spoofing protection in one transaction. */
export function addAttachmentFirewall(host: Host, request: FirewallRequest): void {
  const entries = buildFirewallEntries(request);
  if (entries.length === 0) return;
  const kernel = host.kernel();
  const replaced = addFirewall(kernel, host.files, entries);
  const addresses = request.result.ips.map(({ address }) => address.ip);
  releasePreviousHolders(kernel, host.files, request.attachment.network, addresses, replaced);
  flushUdpFlows(kernel, { added: entries.flatMap(({ elements }) => elements) });
  if (!entries.some(({ table }) => table === HOST_PORTS[4])) return;
  const device = gatewayLinkName(request.config);
  // Without isGateway, the host has an interface in the VLAN only if the operator created one.
  if (request.config.vlan === 0 || kernel.link(device) !== undefined) allowLoopback(kernel, device);
}

/** Throws an error that identifies the first missing entry. */
export function checkAttachmentFirewall(host: Host, request: FirewallRequest): void {
  checkFirewall(host.kernel(), buildFirewallEntries(request));
}

function buildFirewallEntries({ attachment, config, ports, result }: FirewallRequest): FirewallEntry[] {
  const { network, containerId, ifname } = attachment;
  const owner = { network, containerId, ifname };
  const addresses = result.ips.map(({ address }) => address);
  const entries = buildHostPortEntries({ owner, addresses, mappings: ports, ...DEFAULT_NAT_OPTIONS });
  if (config.ipMasq) entries.push(...buildMasqueradeEntries({ owner, addresses, excludes: config.ipMasqExclude }));
  const [, port, containerInterface] = result.interfaces;
  if (port === undefined || containerInterface?.mac === undefined) return entries;
  if (config.macspoofchk) entries.push(buildMacSpoofEntry(owner, port.name, containerInterface.mac));
  if (config.guard?.bindAddresses === true) {
    const ips = addresses.map(({ ip }) => ip);
    entries.push(buildBindingEntry(owner, port.name, containerInterface.mac, ips));
  }
  return entries;
}
