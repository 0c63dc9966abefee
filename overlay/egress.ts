import type { AppliedOverlay } from "../cluster/networks/applied.ts";
import { findProjectBroadcast, listRanges } from "../cluster/networks/ranges.ts";
import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { translate } from "../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../kernel/packet-path/rules/commands.ts";
import { DESTINATION, OUTPUT_LINK, SOURCE } from "../kernel/packet-path/rules/fields.ts";
import { accept, goto, is, isAnyOf, isNoneOf, masquerade } from "../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, hostPrefix, type Prefix } from "../lib/address.ts";
import { covers, mergePrefixes } from "../lib/net/address-runs.ts";
import { placeCanary } from "./canary.ts";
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
 *
 * With `keepsSource`, containers also keep their address when they connect to another node through the tunnel. That
 * node would otherwise take them for this node, which its policies may admit.
 */
export function buildEgressCommands({ cluster, node, claimed, routes }: EgressInput, keepsSource: boolean): Command[] {
  const ranges = listRanges(cluster.overlays).filter((range) => !claimed.some((prefix) => covers(prefix, range)));
  const self = cluster.nodes.find(({ name }) => name === node);
  const subnets = [...(self?.subnets.values() ?? [])];
  const sources = subnets.flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat());
  const routed = routes
    .filter(({ dst, protocol }) => protocol !== ROUTE_PROTOCOL && ranges.some((range) => covers(range, dst)))
    .map(({ dst }) => dst);
  const broadcasts = cluster.overlays.flatMap((overlay) => findProjectBroadcast(overlay) ?? []).map(hostPrefix);
  const rules = FAMILIES.flatMap((family): Rule[] => {
    const [from, to] = [mergeFamily(sources, family), mergeFamily(ranges, family)];
    const except = mergeFamily([...claimed, ...routed, ...broadcasts], family);
    if (from.length === 0 || to.length === 0 || except.length === 0) return [];
    const destination = DESTINATION[family];
    return [[isAnyOf(destination, to), isNoneOf(destination, except), isAnyOf(SOURCE[family], from), masquerade]];
  });
  // Translating the source to itself keeps later chains from masquerading the connection.
  const tunneled = FAMILIES.flatMap((family): Rule[] => {
    const from = mergeFamily(sources, family);
    return keepsSource && from.length > 0 ? [[isAnyOf(SOURCE[family], from), translate("snat", family, SOURCE)]] : [];
  });
  // The canary checks the containers' masquerading with a connection to another node.
  const canary = tunneled.length > 0 && self !== undefined ? placeCanary(cluster, self)?.v4 : undefined;
  if (canary !== undefined) tunneled.unshift([is(SOURCE[4], canary), accept]);
  if (rules.length + tunneled.length === 0) return [];
  const table: Table = { family: "inet", name: EGRESS_TABLE };
  const toTunnel = listTunnelDevices(cluster.vni).map((name) => [is(OUTPUT_LINK, name), goto("tunnel")]);
  return [
    ...buildChain(table, "tunnel", tunneled),
    ...buildChain(table, "postrouting", [...toTunnel, ...rules], HOOKS.egress.postrouting),
  ];
}

function mergeFamily(prefixes: readonly Prefix[], family: Family): Prefix[] {
  return mergePrefixes(prefixes.filter(({ ip }) => ip.family === family));
}
