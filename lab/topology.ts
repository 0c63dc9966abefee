import { DCOS_NETWORK } from "../cluster/allocation/network.ts";
import { tryParsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";

/** The maximum number of hosts. The limit bounds memory use, because each agent needs about 60 MB. */
export const MAX_NODES = 64;

/** An overlay definition in the nodes file format. */
export interface LabOverlay {
  readonly name: string;
  readonly subnet?: string;
  readonly prefix?: number;
  readonly subnet6?: string;
  readonly prefix6?: number;
  readonly isolated?: boolean;
}

/** A lab host. Its underlay interface is `eth0`. */
export interface LabNode {
  readonly name: string;
  /** The IPv4 address, or the IPv6 address on an IPv6-only underlay. */
  readonly address: string;
  /** Set only on a dual-stack underlay. */
  readonly address6?: string;
}

/** The DC/OS default prefix lengths for per-node subnets. */
const NODE_PREFIX = { 4: 24, 6: 80 } as const;
/** Combines the ranges of the DC/OS overlays `dcos` and `dcos6` into one dual-stack overlay. */
const DEFAULT_OVERLAY: LabOverlay = {
  name: "dcos",
  subnet: "9.0.0.0/8",
  prefix: NODE_PREFIX[4],
  subnet6: "fd01:b::/64",
  prefix6: NODE_PREFIX[6],
};
const LAST_NODE_ADDRESS = 250;

export const UNDERLAY_PREFIX = { 4: 24, 6: 64 } as const;

/** The address families that an underlay can use. */
export const UNDERLAYS = ["both", "ipv4", "ipv6"] as const;
export type Underlay = (typeof UNDERLAYS)[number];

/**
 * Returns the hosts `n1` to `n<count>`, with underlay addresses 10.77.0.x/24 and fd77::x/64. Throws a NetError
 * `invalid` if `count` is out of range.
 */
export function buildLabNodes(count: number, underlay: Underlay): LabNode[] {
  if (!Number.isInteger(count) || count < 1 || count > Math.min(MAX_NODES, LAST_NODE_ADDRESS)) {
    throw new NetError("invalid", {
      tried: `create a lab with ${count} hosts`,
      reason: `a lab must have 1 to ${MAX_NODES} hosts`,
      remedy: "set --nodes to a number in this range",
    });
  }
  return Array.from({ length: count }, (_, index) => {
    const number = index + 1;
    const [name, v4, v6] = [`n${number}`, `10.77.0.${number}`, `fd77::${number.toString(16)}`];
    if (underlay === "both") return { name, address: v4, address6: v6 };
    return { name, address: underlay === "ipv4" ? v4 : v6 };
  });
}

export const NAT_HOST_ADDRESS = "10.78.0.2";

/** Moves the last host to a separate subnet behind NAT. */
export function withNat(nodes: readonly LabNode[]): LabNode[] {
  return nodes.map((node) => (node === nodes.at(-1) ? { name: node.name, address: NAT_HOST_ADDRESS } : node));
}

/** Parses `NAME=SUBNET[,SUBNET6][,isolated]`. Throws `invalid`. The nodes file parser validates the subnets later. */
export function parseOverlay(spec: string): LabOverlay {
  const [, name = "", rest = ""] = /^([^=]*)=(.*)$/.exec(spec) ?? [];
  let overlay: LabOverlay = { name };
  for (const item of rest.split(",")) {
    const family = tryParsePrefix(item)?.ip.family;
    if (family === 4 && overlay.subnet === undefined) overlay = { ...overlay, subnet: item, prefix: NODE_PREFIX[4] };
    else if (family === 6 && overlay.subnet6 === undefined) {
      overlay = { ...overlay, subnet6: item, prefix6: NODE_PREFIX[6] };
    } else if (item === "isolated") overlay = { ...overlay, isolated: true };
    else
      throw invalidOverlayError(
        spec,
        `unexpected ${JSON.stringify(item)}: expected one subnet per address family or "isolated"`,
      );
  }
  if (name === "" || (overlay.subnet ?? overlay.subnet6) === undefined) {
    throw invalidOverlayError(spec, "an overlay needs a name and at least one subnet");
  }
  return overlay;
}

function invalidOverlayError(spec: string, reason: string): NetError {
  return new NetError("invalid", {
    tried: `read overlay ${JSON.stringify(spec.slice(0, 100))}`,
    reason,
    remedy: "use a value such as dev=10.90.0.0/16,fd01:90::/64,isolated",
  });
}

/** Returns the requested overlays, or the default overlay if the list is empty. Omits IPv6 in an IPv4-only lab. */
export function selectOverlays(overlays: readonly LabOverlay[], ipv4Only: boolean): readonly LabOverlay[] {
  const wanted = overlays.length > 0 ? overlays : [DEFAULT_OVERLAY];
  return ipv4Only ? wanted.map(({ subnet6: _, prefix6: __, ...overlay }) => overlay) : wanted;
}

/** Generates the lab's nodes file. Uses the default overlay `dcos` if none is specified. */
export function renderNodesFile(nodes: readonly LabNode[], overlays: readonly LabOverlay[], ipv4Only: boolean): string {
  // Explicit indexes keep the other nodes' addresses stable if a node is removed from the file.
  const indexed = nodes.map((node, index) => ({ ...node, index }));
  const file = { vtep_subnet: DCOS_NETWORK.vtep_subnet, overlays: selectOverlays(overlays, ipv4Only), nodes: indexed };
  return `${JSON.stringify(file, null, 2)}\n`;
}

/** Generates `dcos_overlay_network` with the same overlays and tunnel endpoints as {@link renderNodesFile}. */
export function renderOverlayNetworkFile(overlays: readonly LabOverlay[], ipv4Only: boolean): string {
  const { vtep_subnet, vtep_subnet6, vtep_mac_oui } = DCOS_NETWORK;
  const endpoints = ipv4Only ? { vtep_subnet, vtep_mac_oui } : { vtep_subnet, vtep_subnet6, vtep_mac_oui };
  return `${JSON.stringify({ ...endpoints, overlays: selectOverlays(overlays, ipv4Only) }, null, 2)}\n`;
}

/** Options for a lab that uses gossip. */
export interface LabCluster {
  /** Number of masters, starting from the first host. */
  readonly masters: number;
  /** Stores allocations in ZooKeeper. */
  readonly zooKeeper: boolean;
}

/** Throws a NetError `invalid` if there are more masters than hosts, or several masters without ZooKeeper. */
export function checkMasters(hosts: number, { masters, zooKeeper }: LabCluster): void {
  const tried = `make ${masters} of ${hosts} hosts masters`;
  if (masters > hosts)
    throw new NetError("invalid", {
      tried,
      reason: "the lab would have more masters than hosts",
      remedy: "increase --nodes",
    });
  if (masters === 1 || zooKeeper) return;
  throw new NetError("invalid", {
    tried,
    reason: "the file store supports only one master",
    remedy: "add --zk to store allocations in ZooKeeper",
  });
}
