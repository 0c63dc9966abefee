import type { ClusterNode, Overlay } from "../../cluster/networks/cluster.ts";
import { overlayRange } from "../../cluster/networks/subnet.ts";
import { contains, firstAddress, halves, type Ip, lastAddress, type Prefix } from "../../lib/address.ts";
import { findSpareAddress, isOpenOverlay } from "../canary.ts";

/** Each range costs a namespace, and up to three routing rules that other packets pass too. */
export const MAX_RANGES = 8;

/** One address family of an open network. An underlay can accept one range and refuse another, so each is probed. */
export interface DirectRange {
  readonly network: string;
  readonly range: Prefix;
  /** This node's part of the range. */
  readonly subnet: Prefix;
  /** The source and destination address of this node's probes. */
  readonly probe: Ip;
}

export interface RangeSelection {
  readonly ranges: readonly DirectRange[];
  /** The networks or ranges that stay in the tunnel for all peers. */
  readonly excluded: readonly { readonly name: string; readonly reason: string }[];
}

/** Selects the ranges that can be routed directly. All nodes agree on the ranges that exceed the limit. */
export function selectRanges(overlays: readonly Overlay[], self: ClusterNode): RangeSelection {
  const ranges: DirectRange[] = [];
  const excluded = overlays.flatMap((overlay) => {
    const reason = describeRestriction(overlay);
    return reason === undefined ? [] : { name: overlay.name, reason };
  });
  const candidates = overlays
    .filter((overlay) => describeRestriction(overlay) === undefined)
    .sort((a, b) => Number(isDefault(b)) - Number(isDefault(a)) || (a.name < b.name ? -1 : 1))
    .flatMap((overlay) => ([4, 6] as const).flatMap((family) => listRange(overlay, family)));
  for (const [index, { network, range }] of candidates.entries()) {
    const subnet = findSubnet(self, { network, range });
    if (subnet === undefined) continue;
    const probe = findProbeAddress(subnet);
    const name = nameRange({ network, range });
    if (index >= MAX_RANGES) excluded.push({ name, reason: `at most ${MAX_RANGES} ranges are routed directly` });
    else if (probe === undefined) excluded.push({ name, reason: "the subnets have no spare address for the probes" });
    else ranges.push({ network, range, subnet, probe });
  }
  return { ranges, excluded };
}

function listRange(overlay: Overlay, family: 4 | 6): Pick<DirectRange, "network" | "range">[] {
  const range = overlayRange(overlay, family)?.subnet;
  return range === undefined ? [] : [{ network: overlay.name, range }];
}

function isDefault({ name }: Overlay): boolean {
  return name === "dcos" || name === "dcos6";
}

/** The rules of these networks trust packets from the tunnel, and any host on the segment can send to the uplink. */
function describeRestriction(overlay: Overlay): string | undefined {
  if (!isOpenOverlay(overlay)) return "closed and isolated networks accept other nodes' packets only from the tunnel";
  return overlay.enabled ? undefined : "the network is disabled";
}

export function nameRange({ network, range }: Pick<DirectRange, "network" | "range">): string {
  return `${network} (IPv${range.ip.family})`;
}

export function findSubnet(
  node: ClusterNode,
  { network, range }: Pick<DirectRange, "network" | "range">,
): Prefix | undefined {
  const subnets = node.subnets.get(network);
  return range.ip.family === 4 ? subnets?.v4 : subnets?.v6;
}

/**
 * Returns an address that neither IPAM nor the canary uses. In IPv4, that is the network address of Docker's half of
 * the subnet. In IPv6, it is the address before the canary's.
 */
export function findProbeAddress(subnet: Prefix): Ip | undefined {
  if (findSpareAddress(subnet) === undefined) return undefined;
  const [lower, upper] = halves(subnet);
  return subnet.ip.family === 4 ? firstAddress(upper) : { family: 6, value: lastAddress(lower).value - 1n };
}

/** Returns true if the connected route of the CNI bridge does not cover the probe address. */
export function needsProbeRoute({ subnet, probe }: DirectRange): boolean {
  return !contains(halves(subnet)[0], probe);
}
