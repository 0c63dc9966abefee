import type { Cluster } from "../../cluster/networks/cluster.ts";
import { bridgeName, overlayRange } from "../../cluster/networks/subnet.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { DIRECT_TABLE, MAIN_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { readFib } from "../../kernel/routing/fib.ts";
import { lookUpRoutes, type RoutedPacket, type RouteLookupResult } from "../../kernel/routing/route-lookup.ts";
import { formatPrefix, type Ip, networkPrefix, type Prefix } from "../../lib/address.ts";
import { covers } from "../../lib/net/address-runs.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import { listTunnelDevices } from "../../overlay/tunnel-devices.ts";
import type { MisroutedSubnet } from "../observations.ts";

/** Number of nodes checked per poll. */
const NODES_PER_POLL = 32;

export interface MisroutePoll {
  /** Poll counter, which selects the batch of nodes. */
  readonly pollCount: number;
  /** Nodes that were misrouted in the previous poll. They are always checked again. */
  readonly previouslyMisrouted: ReadonlySet<string>;
  /** False if the node has only the VXLAN tunnel. */
  readonly hasWireguard: boolean;
}

interface OverlayPath {
  readonly node: string;
  readonly range: Prefix;
  readonly subnet: Prefix;
  readonly packet: RoutedPacket;
  readonly isEndpoint?: true;
}

/** Returns the number of polls that check every node once. */
export function countBatches({ nodes }: Cluster): number {
  return Math.ceil(nodes.length / NODES_PER_POLL);
}

/**
 * Uses kernel route lookups to find overlay traffic that bypasses the tunnel, for example because of policy routing, a
 * VPN or a more specific route.
 */
export function findMisroutedSubnets(
  kernel: Kernel,
  cluster: Cluster,
  self: string,
  nameOf: (node: string) => string,
  { pollCount, previouslyMisrouted, hasWireguard }: MisroutePoll,
): MisroutedSubnet[] {
  const tunnels = listTunnelDevices(cluster.vni, hasWireguard).flatMap((name) => kernel.link(name)?.index ?? []);
  if (tunnels.length === 0) return [];
  const isTunneled = (route: RouteLookupResult | undefined) => route !== undefined && tunnels.includes(route.link);
  const batchCount = countBatches(cluster);
  const nodes = cluster.nodes.filter(
    ({ name }, index) =>
      index % batchCount === pollCount % batchCount || name === self || previouslyMisrouted.has(name),
  );
  const paths = [...buildOverlayPaths(kernel, { ...cluster, nodes }, self), ...buildEndpointPaths(nodes, self)];
  const lookup = kernel.enter(() => lookUpRoutes(paths.map(({ packet }) => packet)));
  const misrouted = paths.flatMap((path, index) => {
    const route = lookup[index];
    return isTunneled(route) || route?.table === DIRECT_TABLE ? [] : [{ path, route }];
  });
  if (misrouted.length === 0) return [];
  // If no container has run yet, the kernel may reject the source address. Repeat the lookups without a source.
  const routesWithoutSource = kernel.enter(() => lookUpRoutes(misrouted.map(({ path }) => ({ to: path.packet.to }))));
  return misrouted.flatMap(({ path, route }, index) => {
    if (route === undefined && isTunneled(routesWithoutSource[index])) return [];
    const found = describeMisroute(kernel, path, route ?? routesWithoutSource[index], nameOf);
    // Only policy routing counts for an endpoint, whose range a host may share with one of its own networks.
    return path.isEndpoint && (found.rule?.priority ?? 0) === 0 ? [] : found;
  });
}

/** The tunnel probes, and a host's own connections to remote containers, use the addresses of the tunnel devices. */
function buildEndpointPaths(nodes: Cluster["nodes"], self: string): OverlayPath[] {
  return nodes
    .filter(({ name, hasLeft }) => name !== self && !hasLeft)
    .map(({ name, vtep: { ip: endpoint } }) => ({
      node: name,
      range: networkPrefix(endpoint),
      subnet: { ip: endpoint.ip, length: 32 },
      packet: { to: endpoint.ip },
      isEndpoint: true,
    }));
}

/**
 * Builds a test packet for each overlay and peer. The packet goes from the first container address in this node's
 * subnet to the first container address in the peer's subnet.
 */
function buildOverlayPaths(kernel: Kernel, { overlays, nodes }: Cluster, self: string): OverlayPath[] {
  const localNode = nodes.find(({ name }) => name === self);
  return overlays.flatMap((overlay): OverlayPath[] => {
    const range = overlayRange(overlay, 4)?.subnet;
    const from = localNode?.subnets.get(overlay.name)?.v4;
    const bridge = kernel.link(bridgeName("m", overlay.name));
    // In a flat network, the test addresses may be static addresses, which are routed separately.
    if (range === undefined || overlay.gateway !== undefined) return [];
    return nodes.flatMap(({ name, subnets }): OverlayPath[] => {
      const subnet = name === self ? undefined : subnets.get(overlay.name)?.v4;
      if (subnet === undefined) return [];
      const packet = {
        to: firstContainerAddress(subnet),
        ...(from !== undefined &&
          bridge !== undefined && { from: firstContainerAddress(from), incoming: bridge.index }),
      };
      return [{ node: name, range, subnet, packet }];
    });
  });
}

/** The first address of a subnet after its gateway. */
export function firstContainerAddress({ ip }: Prefix): Ip {
  return { family: ip.family, value: ip.value + 2n };
}

function describeMisroute(
  kernel: Kernel,
  { node, range, subnet, packet, isEndpoint }: OverlayPath,
  lookup: RouteLookupResult | undefined,
  nameOf: (node: string) => string,
): MisroutedSubnet {
  const link = lookup && kernel.linkAt(lookup.link)?.name;
  const route = lookup && kernel.enter(() => readFib(packet)).routes.find(({ table }) => table === lookup.table);
  const rule =
    lookup && lookup.table !== MAIN_TABLE ? kernel.rules(4).find(({ table }) => table === lookup.table) : undefined;
  return {
    node,
    name: nameOf(node),
    subnet: formatPrefix(subnet),
    range: formatPrefix(range),
    ...(isEndpoint && { isEndpoint }),
    ...(link !== undefined && { link }),
    ...(rule?.priority !== undefined && { rule: { priority: rule.priority } }),
    ...(route && { route: route.words.map(quoteWord).join(" "), isInRange: covers(range, route.dst) }),
  };
}
