import type { AppliedOverlay } from "../cluster/networks/applied.ts";
import type { Cluster } from "../cluster/networks/cluster.ts";
import { findProjectBroadcast, listRanges } from "../cluster/networks/ranges.ts";
import { bridgeName } from "../cluster/networks/subnet.ts";
import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { MARKS } from "../kernel/packet-path/identifiers.ts";
import { SOURCE_PORT } from "../kernel/packet-path/rules/agent-fields.ts";
import {
  hasDirection,
  isAtLeast,
  isBetween,
  isLinkPair,
  lacksStatus,
  setMark,
  translate,
  translateSourcePort,
} from "../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../kernel/packet-path/rules/commands.ts";
import { DESTINATION, OUTPUT_LINK, PROTOCOL, SOURCE } from "../kernel/packet-path/rules/fields.ts";
import {
  accept,
  goto,
  hasState,
  hasStatus,
  is,
  isAnyOf,
  isNoneOf,
  jump,
  masquerade,
} from "../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../kernel/packet-path/rules/syntax.ts";
import { TRANSLATED_PORTS } from "../kernel/packet-path/rules/translated-ports.ts";
import { FAMILIES, type Family, hostPrefix, type Prefix } from "../lib/address.ts";
import { covers, mergePrefixes } from "../lib/net/address-runs.ts";
import { placeCanary } from "./canary.ts";
import { ROUTE_PROTOCOL } from "./table.ts";
import { listTunnelDevices } from "./tunnel-devices.ts";

export const EGRESS_TABLE = "dcos_egress";

const TABLE: Table = { family: "inet", name: EGRESS_TABLE };

export interface EgressOptions {
  readonly hasFlowCache: boolean;
}

type EgressInput = Pick<AppliedOverlay, "cluster" | "node" | "routes" | "claimed">;

/**
 * Returns the commands that replace the egress table, or an empty list if the node needs none.
 *
 * A container's own masquerade rules exempt the whole overlay ranges, so that they stay valid while the cluster grows.
 * This table masquerades the traffic to external addresses in those ranges. It exempts destinations that have their own
 * route, such as another cluster, and the tunnel, so that an outdated table cannot affect a new node.
 *
 * Containers also keep their address when they connect to another node through the tunnel. That
 * node would otherwise take them for this node, which its policies may admit.
 */
export function buildEgressCommands(
  { cluster, node, claimed, routes }: EgressInput,
  { hasFlowCache }: EgressOptions,
): Command[] {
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
    return from.length > 0 ? [[isAnyOf(SOURCE[family], from), translate("snat", family, SOURCE)]] : [];
  });
  // The canary checks the containers' masquerading with a connection to another node.
  const canary = tunneled.length > 0 && self !== undefined ? placeCanary(cluster, self)?.v4 : undefined;
  if (canary !== undefined) tunneled.unshift([is(SOURCE[4], canary), accept]);
  const ports = hasFlowCache ? buildPortRules(cluster) : undefined;
  if (rules.length + tunneled.length === 0 && ports === undefined) return [];
  const toTunnel = listTunnelDevices(cluster.vni).map((name) => [is(OUTPUT_LINK, name), goto("tunnel")]);
  return [
    ...buildChain(TABLE, "tunnel", tunneled),
    ...(ports === undefined ? [] : [...ports.chain, ...buildRequestChains(cluster)]),
    ...buildChain(TABLE, "postrouting", [...(ports?.entry ?? []), ...toTunnel, ...rules], HOOKS.egress.postrouting),
  ];
}

/** Applies {@link TRANSLATED_PORTS}. Within one bridge, a translated connection is masqueraded anyway. */
function buildPortRules({ overlays, vni }: Cluster): { chain: Command[]; entry: Rule[] } | undefined {
  if (overlays.length === 0) return undefined;
  const { first, last } = TRANSLATED_PORTS;
  const pairs = overlays.flatMap(({ name }) => {
    const links = [bridgeName("m", name), bridgeName("d", name), ...listTunnelDevices(vni)];
    return links.flatMap((from) => links.filter((to) => to !== from).map((to) => [from, to] as const));
  });
  // A set of address pairs would need Linux 5.6.
  const rules = listRanges(overlays).flatMap((range): Rule[] => {
    const { family } = range.ip;
    const isWithin = [is(SOURCE[family], range), is(DESTINATION[family], range)];
    const lowerPort = translateSourcePort(family, first, last);
    return (["tcp", "udp"] as const).map((protocol) => [...isWithin, is(PROTOCOL, protocol), lowerPort]);
  });
  return {
    chain: buildChain(TABLE, "ports", rules),
    entry: [
      [hasStatus("dnat"), isAtLeast(SOURCE_PORT, last + 1), isLinkPair(pairs), jump("ports")],
      // Such a port stays as it is, unless it is taken. The kernel would then choose from all ports.
      [isBetween(SOURCE_PORT, first, last), isLinkPair(pairs), jump("ports")],
    ],
  };
}

/** Marks the packets from which the flow cache can learn an edge. It removes the mark where they leave the host. */
function buildRequestChains({ overlays }: Cluster): Command[] {
  const isRequest = [hasDirection("original"), lacksStatus("dnat")];
  const rules = FAMILIES.flatMap((family): Rule[] => {
    const ranges = mergeFamily(listRanges(overlays), family);
    const isWithin = [isAnyOf(DESTINATION[family], ranges), isAnyOf(SOURCE[family], ranges)];
    return ranges.length === 0 ? [] : [[...isRequest, ...isWithin, goto("mark_request")]];
  });
  const marks = [
    [hasState("new"), setMark(MARKS.firstRequest)],
    [hasState("established"), setMark(MARKS.laterRequest)],
  ];
  return [
    ...buildChain(TABLE, "mark_request", marks),
    ...buildChain(TABLE, "forward", rules, HOOKS.requestMarks.forward),
  ];
}

function mergeFamily(prefixes: readonly Prefix[], family: Family): Prefix[] {
  return mergePrefixes(prefixes.filter(({ ip }) => ip.family === family));
}
