import type { AppliedOverlay } from "../cluster/networks/applied.ts";
import { listRanges } from "../cluster/networks/ranges.ts";
import { FAMILIES, formatPrefix } from "../lib/address.ts";
import { covers, mergePrefixes } from "../lib/address-runs.ts";
import { forAddressFamily } from "./filter-commands.ts";
import { ROUTE_PROTOCOL } from "./table.ts";
import { listTunnelDevices } from "./tunnel-devices.ts";

export const EGRESS_TABLE = "dcos_egress";

type EgressInput = Pick<AppliedOverlay, "cluster" | "node" | "routes" | "claimed">;

/**
 * Returns the commands that replace the egress table, or an empty list if the node needs none.
 *
 * A container's own masquerade rules exempt the whole overlay ranges, so that they stay valid while the cluster grows.
 * This table masquerades the traffic to external addresses in those ranges. It exempts destinations that have their own
 * route, such as another cluster, and the tunnel, so that an outdated table cannot affect a new node.
 */
export function buildEgressCommands({ cluster, node, claimed, routes }: EgressInput): string[] {
  const ranges = listRanges(cluster.overlays).filter((range) => !claimed.some((prefix) => covers(prefix, range)));
  const subnets = [...(cluster.nodes.find(({ name }) => name === node)?.subnets.values() ?? [])];
  const sources = subnets.flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat());
  const routed = routes
    .filter(({ dst, protocol }) => protocol !== ROUTE_PROTOCOL && ranges.some((range) => covers(range, dst)))
    .map(({ dst }) => dst);
  const rules = FAMILIES.flatMap((family) => {
    const [from, to, except] = [sources, ranges, [...claimed, ...routed]].map((prefixes) =>
      mergePrefixes(prefixes.filter(({ ip }) => ip.family === family))
        .map(formatPrefix)
        .join(", "),
    );
    if (!from || !to || !except) return [];
    return forAddressFamily(`IP daddr { ${to} } IP daddr != { ${except} } IP saddr { ${from} } masquerade`, family);
  });
  if (rules.length === 0) return [];
  const table = `inet ${EGRESS_TABLE}`;
  const exemptions = listTunnelDevices(cluster.vni).map((name) => `oifname "${name}" return`);
  return [
    `add table ${table}`,
    `delete table ${table}`,
    `add table ${table}`,
    `add chain ${table} postrouting { type nat hook postrouting priority 101 ; }`,
    ...[...exemptions, ...rules].map((rule) => `add rule ${table} postrouting ${rule}`),
  ];
}
