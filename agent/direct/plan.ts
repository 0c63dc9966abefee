import type { Kernel, LinkAddress } from "../../kernel/kernel.ts";
import { equalIp, type Family, type Ip } from "../../lib/address.ts";
import { PROBE_LINK_PREFIX } from "../../lib/canary.ts";
import type { Cluster, ClusterNode } from "../../overlay/cluster.ts";
import { findOwnNextHop, type PathInput, type PathSelection, selectPaths } from "../../overlay/direct/paths.ts";
import { nameRange, type RangeSelection, selectRanges } from "../../overlay/direct/ranges.ts";
import type { AppliedOverlay } from "../feature.ts";
import type { EndpointSpec } from "./endpoint.ts";

/** The paths that this node probes, and the reasons for all others. */
export interface DirectPlan extends PathSelection {
  /** The reason why no path is possible. */
  readonly problem?: string;
  readonly uplink?: { readonly dev: string; readonly isStrict: boolean };
  readonly nextHops: readonly Ip[];
  readonly endpoints: readonly EndpointSpec[];
  readonly networks: RangeSelection["excluded"];
}

export function planNothing(problem: string): DirectPlan {
  return { problem, nextHops: [], endpoints: [], networks: [], paths: [], excluded: [] };
}

/** `cluster` can be newer than the applied overlay, so that a restriction takes effect even if the pass fails. */
export function planDirectRouting(
  kernel: Kernel,
  cluster: Cluster,
  applied: AppliedOverlay,
  nextHopsOf: PathInput["nextHopsOf"],
): DirectPlan {
  const self = cluster.nodes.find(({ name }) => name === applied.node);
  const uplink = self && findUplink(applied.addresses, self);
  if (self === undefined || uplink === undefined) return planNothing("no link has this node's address");
  const { dev } = uplink;
  const isStrict = hasStrictFilter(kernel, dev);
  const findObstacle = (family: Family): string | undefined => {
    if (findOwnNextHop(uplink, self, family) === undefined)
      return `${dev} has no ${family === 4 ? "IPv4" : "IPv6 link-local"} address`;
    if (family === 6 || !isStrict) return undefined;
    return `${dev} has strict reverse path filtering; run \`sysctl -w net/ipv4/conf/${dev}/rp_filter=2\``;
  };
  const selection = selectRanges(cluster.overlays, self);
  const networks = [...selection.excluded];
  const endpoints = selection.ranges.flatMap((range, index): EndpointSpec[] => {
    const { family } = range.probe;
    const network = applied.networks.find(({ name }) => name === range.network);
    const isSetUp = network?.ranges.some(({ gateway }) => gateway.family === family) === true;
    const reason = isSetUp ? findObstacle(family) : "this node has not set up the range";
    if (reason !== undefined) networks.push({ name: nameRange(range), reason });
    if (network === undefined || reason !== undefined) return [];
    return [{ link: `${PROBE_LINK_PREFIX}${index}`, bridge: network.bridge, mtu: network.mtu, range }];
  });
  const ranges = endpoints.map(({ range }) => range);
  const selected = selectPaths({ nodes: cluster.nodes, self: self.name, ranges, uplink, nextHopsOf });
  const families = ([4, 6] as const).filter((family) => findObstacle(family) === undefined);
  return {
    ...selected,
    uplink: { dev, isStrict },
    nextHops: families.flatMap((family) => findOwnNextHop(uplink, self, family) ?? []),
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
