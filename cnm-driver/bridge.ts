import type { AddressSpec, Kernel, Link, Operation } from "../kernel/kernel.ts";
import { broadcastAddress, equalPrefix, type Prefix } from "../lib/address.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import { bridgeMac } from "../lib/net/bridge-mac.ts";

/** The desired state of an overlay's Docker bridge on this node. */
export interface BridgeSpec {
  readonly name: string;
  readonly overlay: string;
  /** Bytes. */
  readonly mtu: number;
  /** Gateway addresses with the prefix lengths of their pools. */
  readonly gateways: readonly Prefix[];
  /** Answers ARP requests for the addresses that the host routes elsewhere. */
  readonly proxyArp?: boolean;
}

/**
 * Creates or repairs the bridge and returns true if anything changed. Rejects an unmanaged link with the same name,
 * which on a migrated DC/OS node may be an active Docker bridge.
 */
export function ensureBridge(kernel: Kernel, spec: BridgeSpec): boolean {
  const { name, mtu } = spec;
  const link = kernel.link(name);
  if (link !== undefined && !isManaged(link, spec)) throw unmanagedLinkError(spec, link.kind);
  const operations: Operation[] = link === undefined ? [buildBridgeOperation(spec)] : [];
  if (link?.alias === undefined)
    operations.push({ do: "link.set", dev: name, set: { alias: bridgeAlias(spec.overlay) } });
  const set = { ...(link?.mtu === mtu ? {} : { mtu }), ...(link?.up === false ? { up: true } : {}) };
  // A bridge tracks the lowest MTU of its ports unless an MTU is set after creation.
  if (Object.keys(set).length > 0) operations.push({ do: "link.set", dev: name, set });
  if (operations.length > 0) kernel.apply(operations);
  const sysctlsChanged = setSysctls(kernel, spec);
  const missing = findMissingAddresses(kernel, spec);
  if (missing.length > 0) addAddresses(kernel, missing);
  return operations.length + missing.length > 0 || sysctlsChanged;
}

/** Removes the bridge if it exists and this driver created it. */
export function removeBridge(kernel: Kernel, spec: BridgeSpec): void {
  const link = kernel.link(spec.name);
  if (link === undefined || !isManaged(link, spec)) return;
  const [error] = kernel.attempt([{ do: "link.delete", dev: spec.name }]);
  if (error !== undefined && !hasErrno(error, "ENODEV")) throw error;
}

/** Removes a network's gateways from a bridge that other networks still use, except for the gateways in `kept`. */
export function removeGateways(kernel: Kernel, spec: BridgeSpec, kept: readonly Prefix[]): void {
  const link = kernel.link(spec.name);
  if (link === undefined || !isManaged(link, spec)) return;
  const unused = spec.gateways.filter((gateway) => !kept.some((other) => equalPrefix(other, gateway)));
  const present = kernel
    .addresses(spec.name)
    .filter(({ address }) => unused.some((each) => equalPrefix(each, address)));
  if (present.length > 0)
    kernel.apply(present.map(({ dev, address }) => ({ do: "address.delete", address: { dev, address } })));
}

/** Lists the bridges that this driver created, including those whose network has no record. */
export function listDriverBridges(kernel: Kernel): Link[] {
  return kernel.links().filter(({ alias }) => alias?.startsWith(bridgeAlias("")) === true);
}

/**
 * Returns the link alias that marks a bridge as created by this driver. The alias must not start with the overlay
 * reconciler's prefix, or that reconciler would delete the bridge.
 */
function bridgeAlias(overlay: string): string {
  return `dcos-net docker bridge ${overlay}`;
}

/**
 * Returns true if this driver created the link. A link without an alias is identified by its derived MAC address,
 * because the agent may have been killed before it set the alias.
 */
function isManaged({ kind, alias, mac }: Link, { overlay, gateways: [first] }: BridgeSpec): boolean {
  if (alias !== undefined) return alias === bridgeAlias(overlay);
  return kind === "bridge" && first !== undefined && mac === bridgeMac(first.ip);
}

function buildBridgeOperation({ name, gateways: [first] }: BridgeSpec): Operation {
  const mac = first === undefined ? {} : { mac: bridgeMac(first.ip) };
  return { do: "link.add", link: { kind: "bridge", name, ...mac, up: true } };
}

/**
 * Prevents containers from advertising a default route to the host. Also disables duplicate address detection, which
 * would only delay the first container: the bridge's link-local address cannot be a duplicate. By default, the kernel
 * would delay each proxy ARP reply by up to 0.8 s.
 */
function setSysctls(kernel: Kernel, { name, gateways, proxyArp }: BridgeSpec): boolean {
  const hasIpv6 = kernel.sysctl(`net/ipv6/conf/${name}/accept_ra`) !== undefined;
  const ipv6Keys = [
    ...(hasIpv6 ? ["accept_ra"] : []),
    ...(gateways.some(({ ip }) => ip.family === 6) ? ["accept_dad", "disable_ipv6"] : []),
  ];
  const settings = {
    ...Object.fromEntries(ipv6Keys.map((key) => [`net/ipv6/conf/${name}/${key}`, "0"])),
    ...(proxyArp && { [`net/ipv4/neigh/${name}/proxy_delay`]: "0", [`net/ipv4/conf/${name}/proxy_arp`]: "1" }),
  };
  const outdated = Object.entries(settings).filter(([path, value]) => kernel.sysctl(path) !== value);
  for (const [path, value] of outdated) kernel.setSysctl(path, value);
  return outdated.length > 0;
}

function findMissingAddresses(kernel: Kernel, { name, gateways }: BridgeSpec): AddressSpec[] {
  const present = kernel.addresses(name);
  return gateways
    .filter((gateway) => !present.some(({ address }) => equalPrefix(address, gateway)))
    .map((address) => {
      const broadcast = broadcastAddress(address);
      return { dev: name, address, noDad: address.ip.family === 6, ...(broadcast && { broadcast }) };
    });
}

function addAddresses(kernel: Kernel, addresses: readonly AddressSpec[]): void {
  const outcome = kernel.attempt(addresses.map((address) => ({ do: "address.add", address }) as const));
  for (const error of outcome) if (error !== undefined && !hasErrno(error, "EEXIST")) throw error;
}

function unmanagedLinkError({ name, overlay }: BridgeSpec, kind: string | undefined): NetError {
  return new NetError("conflict", {
    tried: `create bridge ${name} for the Docker containers of overlay ${overlay}`,
    reason: `a link (${kind ?? "hardware"}) with this name exists and was not created by this driver`,
    remedy:
      "if the link belongs to an older Docker network, remove that network first; otherwise choose another " +
      "bridge with -o com.docker.network.bridge.name",
  });
}
