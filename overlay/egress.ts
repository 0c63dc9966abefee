import type { AppliedOverlay } from "../cluster/networks/applied.ts";
import { findProjectBroadcast, listRanges } from "../cluster/networks/ranges.ts";
import { FAMILIES, type Family, formatIp, formatPrefix, hostPrefix, type Prefix } from "../lib/address.ts";
import { covers, mergePrefixes } from "../lib/net/address-runs.ts";
import { placeCanary } from "./canary.ts";
import { forAddressFamily } from "./filter-commands.ts";
import { ROUTE_PROTOCOL } from "./table.ts";
import { listTunnelDevices } from "./tunnel-devices.ts";

export const EGRESS_TABLE = "dcos_egress";
/** Follows the masquerading of virtual IPs (90), and precedes that of host ports (99) and containers (100). */
const PRIORITY = 95;

type EgressInput = Pick<AppliedOverlay, "cluster" | "node" | "routes" | "claimed">;

/**
 * Returns the commands that replace the egress table, or an empty list if the node needs none.
 *
 * A container's own masquerade rules exempt the whole overlay ranges, so that they stay valid while the cluster grows.
 * This table masquerades the traffic to external addresses in those ranges. It exempts destinations that have their own
 * route, such as another cluster, and the tunnel, so that an outdated table cannot affect a new node.
 *
 * With `keepsSource`, containers also keep their address when they connect to another node through the tunnel. That
 * node would otherwise take them for this node, which its policies may admit.
 */
export function buildEgressCommands({ cluster, node, claimed, routes }: EgressInput, keepsSource: boolean): string[] {
  const ranges = listRanges(cluster.overlays).filter((range) => !claimed.some((prefix) => covers(prefix, range)));
  const self = cluster.nodes.find(({ name }) => name === node);
  const subnets = [...(self?.subnets.values() ?? [])];
  const sources = subnets.flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat());
  const routed = routes
    .filter(({ dst, protocol }) => protocol !== ROUTE_PROTOCOL && ranges.some((range) => covers(range, dst)))
    .map(({ dst }) => dst);
  const broadcasts = cluster.overlays.flatMap((overlay) => findProjectBroadcast(overlay) ?? []).map(hostPrefix);
  const rules = FAMILIES.flatMap((family) => {
    const [from, to, except] = [sources, ranges, [...claimed, ...routed, ...broadcasts]].map((each) =>
      formatFamily(each, family),
    );
    if (!from || !to || !except) return [];
    return forAddressFamily(`IP daddr { ${to} } IP daddr != { ${except} } IP saddr { ${from} } masquerade`, family);
  });
  // Translating the source to itself keeps later chains from masquerading the connection.
  const tunneled = FAMILIES.flatMap((family) => {
    const from = formatFamily(sources, family);
    return keepsSource && from ? forAddressFamily(`IP saddr { ${from} } snat IP to IP saddr`, family) : [];
  });
  // The canary checks the containers' masquerading with a connection to another node.
  const canary = tunneled.length > 0 && self !== undefined ? placeCanary(cluster, self)?.v4 : undefined;
  if (canary !== undefined) tunneled.unshift(`ip saddr ${formatIp(canary)} accept`);
  if (rules.length + tunneled.length === 0) return [];
  const table = `inet ${EGRESS_TABLE}`;
  const toTunnel = listTunnelDevices(cluster.vni).map((name) => `oifname "${name}" goto tunnel`);
  return [
    `add chain ${table} tunnel`,
    ...tunneled.map((rule) => `add rule ${table} tunnel ${rule}`),
    `add chain ${table} postrouting { type nat hook postrouting priority ${PRIORITY} ; }`,
    ...[...toTunnel, ...rules].map((rule) => `add rule ${table} postrouting ${rule}`),
  ];
}

function formatFamily(prefixes: readonly Prefix[], family: Family): string {
  return mergePrefixes(prefixes.filter(({ ip }) => ip.family === family))
    .map(formatPrefix)
    .join(", ");
}
