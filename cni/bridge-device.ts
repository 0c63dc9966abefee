import type { Kernel, Link, LinkAddress, Operation } from "../kernel/kernel.ts";
import {
  broadcastAddress,
  equalIp,
  equalPrefix,
  formatMac,
  formatPrefix,
  overlaps,
  type Prefix,
} from "../lib/address.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import type { BridgeConfig } from "./bridge-config.ts";
import type { Call } from "./protocol.ts";

/**
 * Creates the bridge if necessary, brings it up and applies the configured MTU. Rejects an existing link that is not a
 * bridge. Also rejects a bridge that lacks required VLAN filtering, because enabling the filter would affect the
 * bridge's other ports.
 */
export function ensureBridge(host: Kernel, config: BridgeConfig): Link {
  const wantsVlans = config.vlan !== 0 || config.vlanTrunk.length > 0;
  const present = host.link(config.bridge) ?? createBridge(host, config, wantsVlans);
  if (present.kind !== "bridge") {
    throw new NetError("conflict", {
      tried: `use ${config.bridge} as the bridge`,
      reason: `${JSON.stringify(config.bridge)} already exists but is not a bridge`,
      remedy: "set the bridge key to a different name, or remove the existing link",
    });
  }
  if (wantsVlans && present.bridge?.vlanFiltering !== true) {
    throw new NetError("unsupported", {
      tried: `use VLANs on bridge ${config.bridge}`,
      reason: "the bridge was created without VLAN filtering",
      remedy: `remove the bridge so that the next ADD recreates it, or run: ip link set ${config.bridge} type bridge vlan_filtering 1`,
    });
  }
  const set = {
    ...(present.up ? {} : { up: true }),
    ...(config.mtu === undefined || config.mtu === present.mtu ? {} : { mtu: config.mtu }),
    ...(config.promiscMode && !present.promiscuous ? { promiscuous: true } : {}),
  };
  if (Object.keys(set).length === 0) return present;
  host.apply([{ do: "link.set", dev: config.bridge, set }]);
  return { ...present, ...set };
}

/**
 * Creates the bridge with an explicit MAC address. Otherwise the bridge adopts the lowest MAC address of its ports, and
 * every change invalidates the containers' neighbor caches.
 */
function createBridge(host: Kernel, config: BridgeConfig, vlanFiltering: boolean): Link {
  const { bridge: name, mtu } = config;
  const link = {
    kind: "bridge",
    name,
    mac: randomMac(),
    up: true,
    vlanFiltering,
    ...(mtu === undefined ? {} : { mtu }),
  } as const;
  const [error] = host.attempt([{ do: "link.add", link }]);
  // EEXIST means that a concurrent ADD created the bridge.
  if (error !== undefined && !hasErrno(error, "EEXIST")) throw error;
  prepareGatewayLink(host, name);
  const created = host.link(name);
  if (created === undefined)
    throw new NetError("not-found", {
      tried: `create bridge ${name}`,
      reason: "the bridge was deleted immediately after creation",
    });
  return created;
}

/** Sets the IPv6 sysctls of a host interface that faces containers. */
export function prepareGatewayLink(host: Kernel, name: string): void {
  if (host.sysctl(`net/ipv6/conf/${name}/accept_ra`) !== undefined) {
    // Prevent containers from installing a default route on the host through router advertisements.
    host.setSysctl(`net/ipv6/conf/${name}/accept_ra`, "0");
    // Disable duplicate address detection, which would make the host ignore neighbor solicitations for a second after
    // the first port is added. The bridge's link-local address cannot be a duplicate.
    host.setSysctl(`net/ipv6/conf/${name}/accept_dad`, "0");
  }
}

/** A random unicast, locally administered address (IEEE 802). */
function randomMac(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(6));
  bytes[0] = ((bytes[0] ?? 0) & 0xfc) | 0x02;
  return formatMac(bytes);
}

/**
 * Assigns the gateway addresses to `dev`. Any other IPv4 address or overlapping IPv6 prefix on
 * `dev` is a conflict. If `force` is set, the function removes conflicting addresses instead of failing. `note` is
 * called with a description of each change to an existing host setting.
 */
export function ensureGateways(
  host: Kernel,
  dev: string,
  gateways: readonly Prefix[],
  force: boolean,
  note: Call["note"],
): void {
  const present = host.addresses(dev);
  const operations = gateways.flatMap((gateway) => planGatewayOperations(dev, gateway, present, force));
  if (operations.length > 0 && gateways.some(({ ip }) => ip.family === 6)) {
    changeSysctl(host, `net/ipv6/conf/${dev}/disable_ipv6`, "0", note);
  }
  for (const operation of operations) {
    if (operation.do === "address.delete")
      note(`forceAddress removes ${formatPrefix(operation.address.address)} from ${dev}`);
  }
  const outcome = host.attempt(operations);
  for (const error of outcome) if (error !== undefined && !hasErrno(error, "EEXIST")) throw error;
}

function changeSysctl(host: Kernel, path: string, value: string, note: Call["note"]): void {
  const previous = host.sysctl(path);
  if (previous === value) return;
  host.setSysctl(path, value);
  note(`changed sysctl ${path} from ${previous} to ${value}`);
}

function planGatewayOperations(
  dev: string,
  gateway: Prefix,
  present: readonly LinkAddress[],
  force: boolean,
): Operation[] {
  if (present.some(({ address }) => equalIp(address.ip, gateway.ip) && address.length === gateway.length)) return [];
  const conflicts = present.filter(({ address, scope }) => isConflicting(address, scope, gateway));
  const [firstConflict] = conflicts;
  if (firstConflict !== undefined && !force) {
    const wanted = formatPrefix(gateway);
    throw new NetError("conflict", {
      tried: `assign gateway address ${wanted} to ${dev}`,
      reason: `${JSON.stringify(dev)} already has an IP address different from ${wanted}: ${formatPrefix(firstConflict.address)}`,
      remedy: "set forceAddress to replace the existing address, or use another bridge for this network",
    });
  }
  const removals = conflicts.map(({ address }) => ({ do: "address.delete", address: { dev, address } }) as const);
  const broadcast = broadcastAddress(gateway);
  const address = { dev, address: gateway, noDad: gateway.ip.family === 6, ...(broadcast && { broadcast }) };
  return [...removals, { do: "address.add", address }];
}

/** Several IPv6 prefixes may share a bridge. Link-local addresses belong to the kernel and never conflict. */
function isConflicting(address: Prefix, scope: LinkAddress["scope"], gateway: Prefix): boolean {
  if (address.ip.family !== gateway.ip.family) return false;
  return gateway.ip.family === 4 || (scope === "global" && overlaps(address, gateway));
}

/** Returns the gateway addresses that are missing from `dev`. */
export function findMissingGateways(host: Kernel, dev: string, gateways: readonly Prefix[]): Prefix[] {
  const present = host.addresses(dev);
  return gateways.filter((gateway) => !present.some(({ address }) => equalPrefix(address, gateway)));
}
