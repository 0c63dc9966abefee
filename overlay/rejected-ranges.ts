import { compareIp, contains, type Ip, lastAddress, type Prefix, prefixesBetween } from "../lib/address.ts";
import { splitAround } from "../lib/address-runs.ts";
import type { ClusterNode, Overlay } from "./cluster.ts";
import { listRanges } from "./ranges.ts";

/** A longer gap between rejected ranges is a missing route, not a run of consecutive upstreams. */
const MAX_GAP = 4n;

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

/** Recovers the excluded upstreams from the kernel's rejected ranges, for a process that is not the agent. */
export function inferUpstreams(overlays: readonly Overlay[], rejected: readonly Prefix[]): Ip[] {
  return listRanges(overlays).flatMap((range) => {
    const parts = rejected.filter(({ ip }) => contains(range, ip)).sort((a, b) => compareIp(a.ip, b.ip));
    const starts = [range.ip.value, ...parts.map((part) => lastAddress(part).value + 1n)];
    return starts.flatMap((start, index) => {
      const gap = (parts[index]?.ip.value ?? lastAddress(range).value + 1n) - start;
      const length = gap > 0n && gap <= MAX_GAP ? Number(gap) : 0;
      return Array.from({ length }, (_, offset): Ip => ({ family: range.ip.family, value: start + BigInt(offset) }));
    });
  });
}
