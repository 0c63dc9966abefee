import { formatPrefix, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { formatList } from "../lib/log.ts";
import type { NetworkGuard } from "../lib/net/network-guard.ts";
import type { NetworkRecord } from "./record.ts";

/** The standard Ethernet MTU. */
const ETHERNET_MTU = 1500;

/** An overlay's Docker configuration on this node. */
export interface DockerOverlay {
  readonly name: string;
  /** `d-<name>`, truncated in the same way as the CNI bridge name. */
  readonly bridge: string;
  /** The same overlay's CNI bridge. */
  readonly cniBridge: string;
  /** Bytes. */
  readonly mtu: number;
  /** One pool per address family. */
  readonly pools: readonly DockerPool[];
  /** All overlay ranges. Traffic to them is not masqueraded. */
  readonly overlayRanges: readonly Prefix[];
  readonly closed?: boolean;
  readonly internal?: boolean;
  readonly guard?: NetworkGuard;
  /** The Compose project that creates the overlay's Docker networks instead of the agent. */
  readonly project?: string;
}

/** The Docker address pool for one family: the upper half of the node's subnet, or a flat network's range. */
export interface DockerPool {
  readonly pool: Prefix;
  /** The bridge's address. */
  readonly gateway: Ip;
  /** The overlay's entire range. */
  readonly range: Prefix;
  readonly flat?: FlatPool;
}

/** The addresses of a flat network that this node's containers can have. */
export interface FlatPool {
  /** This node's subnet, which provides the dynamic addresses. */
  readonly block: Prefix;
  readonly staticAddresses: readonly Ip[];
}

/** Finds an overlay by name. Throws `not-found` with a list of available overlays. */
export function requireOverlay(overlays: readonly DockerOverlay[], name: string): DockerOverlay {
  const found = overlays.find((overlay) => overlay.name === name);
  if (found !== undefined) return found;
  const names = formatList(overlays.map((overlay) => overlay.name));
  throw new NetError("not-found", {
    tried: `find overlay ${JSON.stringify(name)} on this node`,
    reason: names === "" ? "this node has no overlay" : `this node has only these overlays: ${names}`,
    remedy: "set the overlay option to an existing overlay, or add the overlay with `dcos-net network create`",
  });
}

export function isFlat(overlay: DockerOverlay | undefined): boolean {
  return overlay?.pools.some(({ flat }) => flat !== undefined) === true;
}

/** Returns true if the network belongs to an overlay that this node no longer has. */
export function hasLostOverlay(overlays: readonly DockerOverlay[], network: NetworkRecord): boolean {
  return network.isLocal !== true && overlays.every(({ name }) => name !== network.overlay);
}

/**
 * Returns the network's overlay, or throws `not-found`. For a host-local network, builds a synthetic overlay from the
 * network's subnets, so that traffic to real overlays is masqueraded.
 */
export function resolveOverlay(overlays: readonly DockerOverlay[], network: NetworkRecord): DockerOverlay {
  if (network.isLocal !== true) return requireOverlay(overlays, network.overlay);
  const { overlay: name, bridge } = network;
  const pools = network.pools.map(({ pool, gateway }) => {
    const subnet = parsePrefix(pool);
    return { pool: subnet, gateway: parseIp(gateway), range: subnet };
  });
  const mtu = Math.min(ETHERNET_MTU, ...overlays.map((overlay) => overlay.mtu));
  return { name, bridge, cniBridge: bridge, mtu, pools, overlayRanges: pools.map(({ pool }) => pool) };
}

/** Formats an overlay's pools for messages: `9.0.1.128/25 and fd01::1:8000:0:0/81`. */
export function describePools({ pools }: DockerOverlay): string {
  return pools.map(({ pool }) => formatPrefix(pool)).join(" and ");
}
