import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { Cluster, ClusterNode } from "../../../cluster/networks/cluster.ts";
import { PROBE_LINK_PREFIX } from "../../../firewall/agent-ports.ts";
import type { Kernel, LinkAddress } from "../../../kernel/kernel.ts";
import { equalIp, type Ip } from "../../../lib/address.ts";
import { findUplinkObstacle, type UplinkObstacle } from "../obstacles.ts";
import { findOwnNextHop, type PathInput, type PathSelection, selectPaths } from "../paths.ts";
import { nameRange, type RangeSelection, selectRanges } from "../ranges.ts";
import type { EndpointSpec } from "./endpoint.ts";

/** The paths that this node probes, and the reasons for all others. */
export interface DirectPlan extends PathSelection {
  /** The reason why no path is possible. */
  readonly problem?: string;
  readonly uplink?: { readonly dev: string; readonly isStrict: boolean };
  readonly nextHops: readonly Ip[];
  readonly obstacles: readonly UplinkObstacle[];
  readonly endpoints: readonly EndpointSpec[];
  readonly networks: RangeSelection["excluded"];
}

export function planNothing(problem: string): DirectPlan {
  return { problem, nextHops: [], obstacles: [], endpoints: [], networks: [], paths: [], excluded: [] };
}

/** `cluster` can be newer than the applied overlay, so that a restriction takes effect even if the pass fails. */
export function planDirectRouting(
  kernel: Kernel,
  cluster: Cluster,
  applied: AppliedOverlay,
  announcementOf: PathInput["announcementOf"],
): DirectPlan {
  const self = cluster.nodes.find(({ name }) => name === applied.node);
  const uplink = self && findUplink(applied.addresses, self);
  if (self === undefined || uplink === undefined) return planNothing("no link has this node's address");
  const { dev } = uplink;
  const isStrict = hasStrictFilter(kernel, dev);
  const obstacles: UplinkObstacle[] = [];
  if (findOwnNextHop(uplink, self, 4) === undefined) obstacles.push("no-ipv4-address");
  else if (isStrict) obstacles.push("strict-rp-filter");
  if (findOwnNextHop(uplink, self, 6) === undefined) obstacles.push("no-link-local-address");
  const selection = selectRanges(cluster.overlays, self);
  const networks = [...selection.excluded];
  const endpoints = selection.ranges.flatMap((range, index): EndpointSpec[] => {
    const network = applied.networks.find(({ name }) => name === range.network);
    if (network?.ranges.some(({ gateway }) => gateway.family === range.probe.family))
      return [{ link: `${PROBE_LINK_PREFIX}${index}`, bridge: network.bridge, mtu: network.mtu, range }];
    // This node sends no packets in such a range, so the range does not make its peers `partial`.
    networks.push({ name: nameRange(range), reason: "this node has not set up the range" });
    return [];
  });
  const ranges = endpoints.map(({ range }) => range);
  const selected = selectPaths({ nodes: cluster.nodes, self: self.name, ranges, uplink, obstacles, announcementOf });
  const families = ([4, 6] as const).filter((family) => findUplinkObstacle(obstacles, family) === undefined);
  return {
    ...selected,
    uplink: { dev, isStrict },
    nextHops: families.flatMap((family) => findOwnNextHop(uplink, self, family) ?? []),
    obstacles,
    endpoints: endpoints.filter(({ range }) => selected.paths.some((path) => path.range === range)),
    networks,
  };
}

function findUplink(all: readonly LinkAddress[], self: ClusterNode): PathInput["uplink"] | undefined {
  const dev = all.find(({ address }) => equalIp(address.ip, self.address))?.dev;
  if (dev === undefined) return undefined;
  return { dev, addresses: all.filter((each) => each.dev === dev && !each.dadFailed).map(({ address }) => address) };
}

/**
 * A strict filter drops a peer's direct packets while this node's own route uses the tunnel. The probes cannot show
 * that, because their route is always direct.
 */
export function hasStrictFilter(kernel: Kernel, dev: string): boolean {
  return Math.max(...["all", dev].map((each) => Number(kernel.sysctl(`net/ipv4/conf/${each}/rp_filter`)))) === 1;
}
