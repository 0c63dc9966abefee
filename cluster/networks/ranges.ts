import { broadcastAddress, type Ip, type Prefix } from "../../lib/address.ts";
import { mergePrefixes } from "../../lib/net/address-runs.ts";
import type { Overlay } from "./cluster.ts";
import type { OverlayScope } from "./scope.ts";

/** Returns the source ranges of the policy routing rules. The kernel evaluates those rules one by one. */
export function listRuleSources(overlays: readonly Overlay[], { isTunnelOnly, isShared }: OverlayScope): Prefix[] {
  const ranges = listRanges(overlays);
  // DC/OS has one rule for each overlay, and only for IPv4.
  if (isTunnelOnly) return ranges.filter(({ ip }) => ip.family === 4);
  return isShared ? ranges : mergeAdjacent(ranges);
}

/**
 * Returns a function that lists the destinations to which an overlay's traffic is not masqueraded: the ranges that its
 * containers can reach directly. Adding a closed overlay therefore changes no rules of running containers.
 */
export function createExclusionLister(overlays: readonly Overlay[]): (overlay: Overlay) => readonly Prefix[] {
  const open = mergeAdjacent(listRanges(overlays.filter(({ closed }) => closed !== true)));
  return (overlay) => (overlay.closed === true ? listRanges([overlay]) : open);
}

export function listRanges(overlays: readonly Overlay[]): Prefix[] {
  return overlays.flatMap(({ v4, v6 }) => [v4, v6].flatMap((range) => range?.subnet ?? []));
}

/** Returns the fewest prefixes that cover exactly the disjoint `ranges`. Keeps their order if none can be merged. */
function mergeAdjacent(ranges: Prefix[]): Prefix[] {
  const merged = mergePrefixes(ranges);
  return merged.length < ranges.length ? merged : ranges;
}

/**
 * Returns the broadcast address of a project network's containers. The host's bridge has a smaller subnet, so the host
 * takes this address for an ordinary one.
 */
export function findProjectBroadcast({ project, v4 }: Overlay): Ip | undefined {
  return project === undefined || v4 === undefined ? undefined : broadcastAddress(v4.subnet);
}
