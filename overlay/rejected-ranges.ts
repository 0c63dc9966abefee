import type { Route } from "../kernel/kernel.ts";
import { contains, type Ip, type Prefix, prefixesBetween } from "../lib/address.ts";
import { splitAround } from "../lib/address-runs.ts";
import type { ClusterNode, Overlay } from "./cluster.ts";
import { listRanges } from "./ranges.ts";

/**
 * Returns the overlay ranges without the DNS upstreams that are outside the cluster. For example, the default range
 * 9.0.0.0/8 contains the public resolver 9.9.9.9. An upstream in a node's subnet or in a flat network is not excluded,
 * because the prefixes around it would take precedence over the route to that subnet.
 */
export function listRejectedRanges(
  overlays: readonly Overlay[],
  nodes: readonly ClusterNode[],
  upstreams: readonly Ip[],
): Prefix[] {
  const isAssigned = (ip: Ip): boolean =>
    overlays.some(({ gateway, v4 }) => gateway !== undefined && v4 !== undefined && contains(v4.subnet, ip)) ||
    nodes.some(({ subnets }) =>
      [...subnets.values()].some(({ v4, v6 }) => [v4, v6].some((subnet) => subnet && contains(subnet, ip))),
    );
  return listRanges(overlays).flatMap((range) => {
    const external = upstreams.filter((ip) => contains(range, ip) && !isAssigned(ip));
    if (external.length === 0) return range;
    return splitAround(range, external).flatMap(({ first, last }) => prefixesBetween(first, last));
  });
}

/**
 * Returns the upstreams that need a gap in the rejected ranges. If an unmanaged route inside an overlay range leads to
 * an upstream, that route already takes precedence over the rejection of the whole range, and the longer prefixes
 * around a gap would override it. Those prefixes cannot override any other route, because every prefix that is wider
 * than one of them contains the upstream.
 */
export function selectUnroutedUpstreams(
  overlays: readonly Overlay[],
  upstreams: readonly Ip[],
  unmanagedRoutes: readonly Route[],
): Ip[] {
  const ranges = listRanges(overlays);
  return upstreams.filter((ip) => {
    const range = ranges.find((each) => contains(each, ip));
    return range !== undefined && !unmanagedRoutes.some(({ dst }) => dst.length >= range.length && contains(dst, ip));
  });
}
