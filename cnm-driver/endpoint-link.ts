import { hostMac } from "../firewall/mac.ts";
import type { Kernel, Link, LinkLookup, Mac, Operation } from "../kernel/kernel.ts";
import { addEarlyQdisc } from "../kernel/links/early-qdisc.ts";
import { formatMac, ipBytes, type Prefix } from "../lib/address.ts";
import { hasErrno, NetError } from "../lib/error.ts";

/** Number of hex digits of the endpoint ID used in link names (44 bits). */
const ID_DIGITS = 11;

/** The desired state of an endpoint's veth pair. */
export interface VethSpec {
  readonly endpoint: string;
  readonly bridge: string;
  readonly mac: Mac;
  /** Bytes. */
  readonly mtu: number;
  /** Blocks traffic between containers on the bridge. */
  readonly isolated: boolean;
  /** Gives the host end a clsact qdisc for the flow cache. */
  readonly clsact?: boolean;
}

/** Derives the host-side veth name from the endpoint ID, so that cleanup needs no record. */
export function hostVethName(endpoint: string): string {
  return `veth${endpoint.slice(0, ID_DIGITS)}`;
}

/** Returns the name that the container-side veth has while it is in the host namespace. */
export function containerVethName(endpoint: string): string {
  return `vcon${endpoint.slice(0, ID_DIGITS)}`;
}

/**
 * Creates the veth pair and attaches it to the bridge. Replaces a partially created pair, but keeps a complete pair
 * even if its container end is already in a container. Returns true if anything changed.
 */
export function ensurePair(kernel: Kernel, spec: VethSpec): boolean {
  const name = hostVethName(spec.endpoint);
  const [error] = kernel.attempt([buildVethOperation(spec)]);
  if (error !== undefined && !hasErrno(error, "EEXIST")) throw error;
  const link = error === undefined ? undefined : kernel.link(name);
  if (link?.alias === endpointAlias(spec.endpoint)) {
    if (isAttached(spec.endpoint, link, kernel.link(spec.bridge))) return false;
  } else if (error !== undefined) {
    if (link !== undefined) removePartialPair(kernel, name, link.mac, link.alias);
    kernel.apply([buildVethOperation(spec)]);
  }
  if (spec.clsact) addEarlyQdisc(kernel, name);
  attachToBridge(kernel, name, spec);
  return true;
}

/** Returns true if `link` is the host end of the endpoint's veth pair and is an active hairpin port of `bridge`. */
export function isAttached(endpoint: string, link: Link | undefined, bridge: Link | undefined): boolean {
  if (link?.alias !== endpointAlias(endpoint) || !link.up) return false;
  return bridge !== undefined && link.master === bridge.index && link.bridgePort?.hairpin !== false;
}

/** Returns true if the veth pair exists, even if its container end has moved to another namespace. */
export function hasPair(links: LinkLookup, endpoint: string): boolean {
  return links.link(hostVethName(endpoint))?.alias === endpointAlias(endpoint);
}

/** Returns the ID of the endpoint whose host end is `link`, if any. */
export function findEndpointId({ name, alias }: Link): string | undefined {
  const id = alias?.split(" ")[1];
  return id !== undefined && alias === endpointAlias(id) && name === hostVethName(id) ? id : undefined;
}

/** Removes the veth pair if it exists, even if its container end has moved to another namespace. */
export function removePair(kernel: Kernel, endpoint: string): void {
  const name = hostVethName(endpoint);
  const link = kernel.link(name);
  if (link === undefined || (link.alias !== endpointAlias(endpoint) && !isPartiallyCreated(name, link.mac, link.alias)))
    return;
  const [error] = kernel.attempt([{ do: "link.delete", dev: name }]);
  if (error !== undefined && !hasErrno(error, "ENODEV")) throw error;
}

/**
 * Derives a MAC address from the container's first IP address, so that neighbor caches stay valid when the address is
 * reused. Docker versions before 28 do not send gratuitous ARP.
 */
export function deriveMac(addresses: readonly Prefix[]): Mac {
  const ip = addresses[0]?.ip ?? { family: 4, value: 0n };
  return `02:42:${formatMac(ipBytes(ip).subarray(-4))}`;
}

/**
 * The alias avoids the prefix `dcos-net docker`, which would collide with the aliases of a CNI network named docker.
 */
function endpointAlias(endpoint: string): string {
  return `dcos-net-docker ${endpoint}`;
}

function buildVethOperation({ endpoint, mac, mtu }: VethSpec): Operation {
  const name = hostVethName(endpoint);
  const peer = { name: containerVethName(endpoint), mac, mtu };
  return { do: "link.add", link: { kind: "veth", name, mac: hostMac(name), mtu, peer } };
}

function attachToBridge(kernel: Kernel, dev: string, { endpoint, bridge, isolated }: VethSpec): void {
  kernel.apply([
    { do: "link.set", dev, set: { alias: endpointAlias(endpoint), master: bridge, up: true } },
    // Hairpin mode lets a container reach its own host ports.
    { do: "port.set", dev, set: { hairpin: true, isolated } },
  ]);
}

function isPartiallyCreated(name: string, mac: Mac, alias: string | undefined): boolean {
  return alias === undefined && mac === hostMac(name);
}

function removePartialPair(kernel: Kernel, name: string, mac: Mac, alias: string | undefined): void {
  if (!isPartiallyCreated(name, mac, alias)) {
    throw new NetError("conflict", {
      tried: `create link ${name}`,
      reason: `a link with this name already exists (${alias ?? "without alias"})`,
      remedy: "remove that link if it is not needed",
    });
  }
  kernel.apply([{ do: "link.delete", dev: name }]);
}
