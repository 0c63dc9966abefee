import type { Link, LinkAddress, Operation } from "../kernel/kernel.ts";
import { compareIp, equalIp, equalPrefix, hostPrefix, type Ip, type Prefix } from "../lib/address.ts";

/** The link alias that marks an interface as created by the agent. The agent removes only links with this alias. */
export const DEVICE_ALIAS = "dcos-net: addresses of the DNS server";

/** Link kinds in order of preference. An empty bridge is the fallback on kernels without dummy devices. */
export const DEVICE_KINDS = ["dummy", "bridge"] as const;
export type DeviceKind = (typeof DEVICE_KINDS)[number];

/** The current kernel state of the DNS interface. */
export interface DeviceState {
  readonly link: Link | undefined;
  readonly addresses: readonly LinkAddress[];
}

/**
 * Plans the operations that bring the link up with these host addresses (/32 or /128). If another program created the
 * link, its other addresses are preserved.
 */
export function planDevice(name: string, wanted: readonly Ip[], state: DeviceState, kind: DeviceKind): Operation[] {
  const { link, addresses } = state;
  const isWanted = (address: Prefix): boolean => wanted.some((ip) => equalPrefix(hostPrefix(ip), address));
  const surplus = isManaged(link)
    ? addresses.filter(({ address, scope }) => scope === "global" && !isWanted(address))
    : [];
  const retained = addresses.filter((entry) => !surplus.includes(entry));
  const missing = wanted.filter((ip) => !retained.some(({ address }) => equalIp(address.ip, ip)));
  return [
    ...(link === undefined ? [buildLinkAddition(name, kind)] : []),
    ...(link !== undefined && !link.up ? [{ do: "link.set" as const, dev: name, set: { up: true } }] : []),
    // Removals come first, because a link cannot have one IPv6 address with two prefix lengths.
    ...surplus.map(({ address }) => buildAddressRemoval(name, address)),
    ...missing.toSorted(compareIp).map((ip) => buildAddressAddition(name, ip)),
  ];
}

/** Returns the names of the links that the agent created, under any value of `dns_device`. */
export function listManagedDevices(links: readonly Link[]): string[] {
  return links.filter(isManaged).map(({ name }) => name);
}

function buildLinkAddition(name: string, kind: DeviceKind): Operation {
  return { do: "link.add", link: { kind, name, up: true, alias: DEVICE_ALIAS } };
}

/** Skips duplicate address detection: every node has the same addresses and uses them only locally. */
function buildAddressAddition(dev: string, ip: Ip): Operation {
  const address = { dev, address: hostPrefix(ip) };
  return { do: "address.add", address: ip.family === 6 ? { ...address, noDad: true } : address };
}

function buildAddressRemoval(dev: string, address: Prefix): Operation {
  return { do: "address.delete", address: { dev, address } };
}

function isManaged(link: Link | undefined): boolean {
  return link?.alias === DEVICE_ALIAS;
}
