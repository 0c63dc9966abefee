import type { EncryptionSetup, LocalNetwork } from "../cluster/networks/applied.ts";
import {
  type Cluster,
  type ClusterNode,
  isDockerOnly,
  type NodeSubnets,
  type Overlay,
  vtepName,
} from "../cluster/networks/cluster.ts";
import { listStaticAddresses } from "../cluster/networks/flat.ts";
import { DCOS_TUNNEL_MTU, DEFAULT_MTU, MIN_MTU_IPV6, type MtuChoice, overlayMtu } from "../cluster/networks/mtu.ts";
import { createExclusionLister, listRanges, listRuleSources } from "../cluster/networks/ranges.ts";
import { EXCLUSIVE_SCOPE, type OverlayScope } from "../cluster/networks/scope.ts";
import { bridgeName, overlayRange } from "../cluster/networks/subnet.ts";
import { FORWARDING } from "../firewall/forwarding/sysctls.ts";
import type { AddressSpec, BridgeSpec, FdbEntry, Neighbor, Route, Rule, VxlanSpec } from "../kernel/kernel.ts";
import { addressKey, fdbKey, neighborKey, routeKey, ruleKey } from "../kernel/object-keys.ts";
import { AGENT_TABLE, MARKS, RULE_PRIORITIES } from "../kernel/packet-path/identifiers.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import {
  type Family,
  firstAddress,
  halves,
  hostPrefix,
  type Ip,
  offsetIp,
  type Prefix,
  parseIp,
  prefixesBetween,
} from "../lib/address.ts";
import { splitAround } from "../lib/net/address-runs.ts";
import { bridgeMac } from "../lib/net/bridge-mac.ts";
import { runSteps, type Steps } from "../lib/scheduling/steps.ts";
import { listAllocated } from "./allocated.ts";
import { WIREGUARD_DEVICE } from "./encryption/model.ts";
import { listHostRoutes, listTunnelAddresses, listTunneledAddresses, listTunnelRanges } from "./encryption/routing.ts";
import type { FilteredOverlay } from "./filter-commands.ts";
import type { IsolationOptions } from "./isolated.ts";
import { buildIsolationCommands } from "./isolation.ts";
import type { LanFilter } from "./lan-filter.ts";
import { listTunnelDevices } from "./tunnel-devices.ts";
import type { Underlay } from "./underlay.ts";

/**
 * The protocol number that marks managed routes. It is unassigned in linux/rtnetlink.h and iproute2's rt_protos, and
 * routing daemons ignore unknown protocols.
 */
export const ROUTE_PROTOCOL = 171;
/** RTPROT_BOOT, the protocol of the DC/OS daemon's routes. */
export const DCOS_ROUTE_PROTOCOL = 3;
/** RTPROT_KERNEL, used for connected routes and policy rules. */
export const KERNEL_PROTOCOL = 2;
/** Alias prefix of every created or adopted link. */
export const OWNER_ALIAS = "dcos-net overlay";

/** A kernel setting that the overlay needs. */
export interface Sysctl {
  readonly path: string;
  readonly value: string;
  /** The associated link. Recreating the link resets the value. */
  readonly dev?: string;
}

/** A node's desired kernel state for the overlay. See kernel/object-keys.ts for the map keys. */
export interface DesiredState {
  /** Undefined if the node has no overlays, or if encryption is required. */
  readonly vtep: VxlanSpec | undefined;
  /** Set if the WireGuard device exists. The overlay manages its MTU, addresses and routes, but not the link. */
  readonly wireguard?: { readonly mtu: number };
  readonly encryption?: EncryptionSetup;
  readonly bridges: readonly BridgeSpec[];
  /** The Docker bridges of flat networks. Their connected routes cover the subnets of other nodes on purpose. */
  readonly flatBridges: readonly string[];
  readonly addresses: ReadonlyMap<string, AddressSpec>;
  readonly rules: ReadonlyMap<string, Rule>;
  readonly routes: ReadonlyMap<string, Route>;
  readonly neighbors: ReadonlyMap<string, Neighbor>;
  readonly fdb: ReadonlyMap<string, FdbEntry>;
  readonly sysctls: readonly Sysctl[];
  /** The nft commands that replace the isolation table. Empty if the node needs no such table. */
  readonly isolation: readonly Command[];
  /** The enabled overlays in which this node has a subnet. */
  readonly networks: readonly LocalNetwork[];
  /** The parts of the overlay ranges that the cluster can have allocated. */
  readonly allocated: readonly Prefix[];
  /** The overlay addresses that never follow the default route. */
  readonly claimed: readonly Prefix[];
  readonly mtu: MtuChoice;
  /** Messages about parts of the configuration that this node cannot apply. */
  readonly omitted: readonly string[];
  readonly scope: OverlayScope;
  /** The key of an address that is neither added nor removed: the IPv6 endpoint, which DC/OS sets even if unused. */
  readonly optionalAddress?: string;
}

export interface DesiredStateInput {
  readonly cluster: Cluster;
  readonly self: ClusterNode;
  readonly underlay: Underlay;
  /** Whether this kernel has IPv6. */
  readonly ipv6: boolean;
  /** Maximum packet size in bytes, for each node whose path supports less than the link MTU. */
  readonly narrow?: ReadonlyMap<string, number>;
  readonly scope?: OverlayScope;
  /** Undefined if the node has only the VXLAN tunnel. */
  readonly encryption?: EncryptionSetup | undefined;
  readonly isolation?: IsolationOptions | undefined;
  /** Undefined if the LAN has access. */
  readonly lan?: LanFilter | undefined;
  /** Leaves the forwarding sysctls unchanged. See agent/docker-boot.ts. */
  readonly defersForwarding?: boolean;
  /** Earlier values of {@link DesiredState.allocated}. */
  readonly allocated?: readonly Prefix[];
}

/** Mutable maps used to build the desired state. */
interface StateMaps {
  readonly addresses: Map<string, AddressSpec>;
  readonly rules: Map<string, Rule>;
  readonly routes: Map<string, Route>;
  readonly neighbors: Map<string, Neighbor>;
  readonly fdb: Map<string, FdbEntry>;
}

/**
 * Alias suffix for an IPv6 underlay. The suffix is needed because the kernel does not report the address family of a
 * VXLAN device that has no local address.
 */
export const OVER_IPV6 = " over IPv6";
/** Higher than the metric of any peer route or connected route. */
const RESERVATION_METRIC = 1_000_000;
/** Higher than the metric of any other managed route, including the temporary routes of tunnel-swap.ts. */
export const UNREACHABLE_METRIC = 4_000_000_000;
const ANY_IPV6 = parseIp("::");

/** Returns the containers' gateway address on the bridge: the first host address in the lower half of the subnet. */
export function subnetGateway(subnet: Prefix): Prefix {
  const [lower] = halves(subnet);
  const ip = offsetIp(firstAddress(lower), 1) ?? firstAddress(lower);
  return { ip, length: lower.length };
}

/** Computes the desired state. Pure. A cluster without overlays yields an empty state, which tears down the overlay. */
export function computeDesiredState(input: DesiredStateInput): DesiredState {
  return runSteps(computeDesiredStateInSteps(input));
}

export function* computeDesiredStateInSteps(input: DesiredStateInput): Steps<DesiredState> {
  const { cluster, self, ipv6, encryption, scope = EXCLUSIVE_SCOPE } = input;
  const { isTunnelOnly, isShared } = scope;
  const { mtu, vxlanMtu, wireguardMtu } = chooseMtus(input, scope);
  const v6Problem = ipv6Problem(cluster, mtu, ipv6);
  // Without nftables, this node could not keep its containers out of a closed overlay.
  const unenforceable = cluster.overlays.filter(({ closed }) => isTunnelOnly && closed === true);
  const overlays = cluster.overlays
    .filter((overlay) => !unenforceable.includes(overlay))
    .flatMap((overlay) => restrictToSupportedFamilies(overlay, v6Problem === undefined));
  const draft: StateMaps = {
    addresses: new Map(),
    rules: new Map(),
    routes: new Map(),
    neighbors: new Map(),
    fdb: new Map(),
  };
  const dev = vtepName(cluster.vni);
  const v6 = overlays.some((overlay) => overlay.v6 !== undefined);
  const devices = overlays.length > 0 ? listRoutingDevices(dev, encryption) : [];
  const isEncrypted = encryption?.mode === "required";
  // The load balancers reach the nodes' own IPv6 addresses through the tunnel, even if no overlay has IPv6.
  const tunnelsV6 = v6 || (isEncrypted && ipv6 && self.vtep.ip6 !== undefined && wireguardMtu >= MIN_MTU_IPV6);
  if (overlays.length > 0) yield* addTunnels(draft, { ...input, scope }, overlays, devices, tunnelsV6);
  // The DC/OS mode adds only the objects that DC/OS itself creates.
  const claims = isTunnelOnly ? [] : overlays.map((overlay) => claimAddresses(overlay, input));
  yield;
  const claimed = claims.flatMap((overlay) => overlay.claimed);
  rejectUnroutedSubnets(draft, claimed);
  // A node without a subnet, such as a master, gets routes to the overlay but no bridge.
  const own = overlays.filter((overlay) => listSubnets(subnetsOf(self, overlay)).length > 0);
  const bridged = isTunnelOnly ? [] : own.filter((overlay) => !isDockerOnly(overlay));
  const bridges = bridged.map((overlay) => addBridge(draft, overlay, self, mtu.mtu));
  const { ip6 } = self.vtep;
  const deferred = input.defersForwarding ? Object.values(FORWARDING) : [];
  const sysctls = overlays.length > 0 ? buildSysctls(devices, bridged, { v6, tunnelsV6, hasIpv6: ipv6 }) : [];
  const listExclusions = createExclusionLister(overlays);
  return {
    ...draft,
    vtep: devices.includes(dev) ? buildVtepLink(cluster, self, vxlanMtu) : undefined,
    ...(encryption?.hasDevice && { wireguard: { mtu: wireguardMtu } }),
    ...(encryption && { encryption }),
    bridges,
    flatBridges: overlays.flatMap(({ name, gateway }) => (gateway === undefined ? [] : bridgeName("d", name))),
    sysctls: sysctls.filter(({ path }) => !deferred.includes(path)),
    allocated: claims.flatMap((overlay) => overlay.allocated),
    claimed,
    isolation: buildIsolationCommands(
      claims,
      listTunnelDevices(cluster.vni),
      cluster.nodes,
      { ...input.isolation, isEncrypted, wireguardPort: encryption?.port },
      input.lan,
    ),
    networks: own
      .filter(({ enabled }) => enabled)
      .map((overlay) => buildLocalNetwork(overlay, listExclusions(overlay), self, mtu.mtu)),
    mtu,
    omitted: [
      ...[v6Problem, closedProblem(unenforceable)].flatMap((problem) => problem ?? []),
      ...unreachablePeerWarnings(cluster, self),
    ],
    scope,
    ...((isTunnelOnly || isShared) && ip6 !== undefined && { optionalAddress: addressKey({ dev, address: ip6 }) }),
  };
}

/** Returns the MTUs of the containers and of the two tunnel devices. */
function chooseMtus({ cluster, self, underlay, encryption }: DesiredStateInput, { isTunnelOnly }: OverlayScope) {
  const override = cluster.overlayMtu ?? (isTunnelOnly ? DEFAULT_MTU : undefined);
  const limits = { override, link: underlay.linkMtu, path: underlay.pathMtu, underlay: self.address.family };
  const mtu = overlayMtu({ ...limits, isEncrypted: encryption !== undefined && encryption.mode !== "off" });
  // WireGuard fragments the packets that do not fit. With this limit, the host tells the sender to use smaller ones.
  const unfragmented = overlayMtu({ ...limits, override: undefined, isEncrypted: true }).mtu;
  return {
    mtu,
    vxlanMtu: isTunnelOnly ? DCOS_TUNNEL_MTU : overlayMtu(limits).mtu,
    wireguardMtu: Math.min(cluster.vtepMtu ?? mtu.mtu, Math.max(unfragmented, Math.min(mtu.mtu, MIN_MTU_IPV6))),
  };
}

/** Returns the names of the tunnel devices that can carry routes, VXLAN first. */
function listRoutingDevices(vtep: string, encryption: EncryptionSetup | undefined): string[] {
  return [...(encryption?.mode === "required" ? [] : [vtep]), ...(encryption?.hasDevice ? [WIREGUARD_DEVICE] : [])];
}

/** Adds the addresses of the tunnel devices, the policy rules, and the entries for every peer. */
function* addTunnels(
  draft: StateMaps,
  { cluster, self, narrow, encryption, scope }: DesiredStateInput & { readonly scope: OverlayScope },
  overlays: readonly Overlay[],
  devices: readonly string[],
  v6: boolean,
): Steps<void> {
  for (const dev of devices) addTunnelAddresses(draft, self, dev, v6);
  for (const from of listRuleSources(overlays, scope)) addRule(draft, from, scope);
  if (encryption !== undefined) addBackendRules(draft, self, v6, scope);
  const peers = cluster.nodes.filter(({ name }) => name !== self.name);
  if (encryption?.mode === "required") rejectUnencryptedPaths(draft, self, peers, v6);
  const [primary] = devices;
  if (primary === undefined) return;
  reserveFlatRanges(draft, overlays, primary);
  const staticAddresses = Map.groupBy(cluster.staticNodes ?? [], ([, node]) => node);
  for (const peer of peers.filter(({ name }) => !encryption?.revoked.has(name))) {
    const dev = encryption?.peers.has(peer.name) ? WIREGUARD_DEVICE : primary;
    if (primary !== WIREGUARD_DEVICE) addVxlanEntries(draft, peer, primary, remoteEndpoint(self, peer), v6);
    // These routes come first, because the kernel refuses an IPv6 gateway that is routed through another link.
    for (const dst of listHostRoutes(peer, dev, encryption, v6))
      addRoute(draft, { dst, dev, protocol: ROUTE_PROTOCOL });
    addPeerRoutes(draft, peer, overlays, {
      dev,
      v6,
      pathMtu: narrow?.get(peer.name),
      scope,
      staticAddresses: (staticAddresses.get(peer.name) ?? []).map(([address]) => parseIp(address)),
    });
    yield;
  }
}

/**
 * Routes the load balancers' connections to other nodes' own addresses like those of containers. HAProxy selects the
 * tunnel by its source address, and a virtual IP by a mark. The rules outlast the mode `required`, because HAProxy
 * needs a reload to change its source.
 */
function addBackendRules(draft: StateMaps, self: ClusterNode, v6: boolean, scope: OverlayScope): void {
  for (const from of listTunnelAddresses(self, v6)) {
    addRule(draft, from, scope);
    const selector = { family: from.ip.family, mark: MARKS.tunnel };
    const rule: Rule = { ...selector, table: AGENT_TABLE, priority: RULE_PRIORITIES.tunnel, protocol: KERNEL_PROTOCOL };
    draft.rules.set(ruleKey(rule), rule);
  }
}

/**
 * Keeps packets for tunnel addresses, and container packets for other nodes, off the underlay while the WireGuard
 * device is missing. These routes have no link, and unlike firewall rules they survive a ruleset flush.
 */
function rejectUnencryptedPaths(draft: StateMaps, self: ClusterNode, peers: readonly ClusterNode[], v6: boolean): void {
  const rejection = { unreachable: true, priority: UNREACHABLE_METRIC, protocol: ROUTE_PROTOCOL };
  for (const dst of listTunnelRanges(self, v6)) addRoute(draft, { dst, ...rejection });
  for (const dst of peers.flatMap((peer) => listTunneledAddresses(peer, v6)))
    addRoute(draft, { dst, ...rejection, table: AGENT_TABLE });
}

function closedProblem(overlays: readonly Overlay[]): string | undefined {
  const names = overlays.map(({ name }) => name).join(", ");
  return names === "" ? undefined : `no route to overlay ${names}: the DC/OS mode does not support closed networks`;
}

/** Reports peers that are unreachable because they have no address in this node's underlay family. */
function unreachablePeerWarnings({ nodes }: Cluster, self: ClusterNode): string[] {
  const names = nodes.filter((node) => remoteEndpoint(self, node) === undefined).map(({ name }) => name);
  if (names.length === 0) return [];
  return [
    `no tunnel to ${names.join(", ")}: this node uses an IPv${self.address.family} underlay, and those nodes have no address in that family`,
  ];
}

/** Returns the reason that configured IPv6 overlays cannot be used, if any. */
function ipv6Problem(cluster: Cluster, mtu: MtuChoice, ipv6: boolean): string | undefined {
  const names = cluster.overlays.filter((overlay) => overlay.v6 !== undefined).map((overlay) => overlay.name);
  if (names.length === 0) return undefined;
  const summary = `IPv6 is disabled for overlay ${names.join(", ")}`;
  if (!ipv6) return `${summary}: this kernel runs without IPv6`;
  const smallest = Math.min(mtu.mtu, cluster.vtepMtu ?? mtu.mtu);
  if (smallest < MIN_MTU_IPV6) return `${summary}: MTU ${smallest} is below ${MIN_MTU_IPV6}, the minimum for IPv6`;
  return undefined;
}

/** Restricts the overlay to the supported families. Returns an empty list if none remains. */
function restrictToSupportedFamilies(overlay: Overlay, ipv6: boolean): Overlay[] {
  if (ipv6) return [overlay];
  return overlay.v4 === undefined ? [] : [{ ...overlay, v6: undefined }];
}

function buildVtepLink(cluster: Cluster, self: ClusterNode, mtu: number): VxlanSpec {
  return {
    kind: "vxlan",
    name: vtepName(cluster.vni),
    vni: cluster.vni,
    port: cluster.port,
    // All endpoints are configured statically, so addresses in received packets need not be trusted.
    learning: false,
    // A VXLAN device uses one address family, which the local address selects. With the unspecified address, the kernel
    // takes the source address from the route.
    ...(self.address.family === 6 ? { local: ANY_IPV6 } : {}),
    mac: self.vtep.mac,
    mtu: cluster.vtepMtu ?? mtu,
    up: true,
    alias: `${OWNER_ALIAS} tunnel${self.address.family === 6 ? OVER_IPV6 : ""}`,
  };
}

/** Both devices have the same addresses, so that host processes and masquerading use the same source with either. */
function addTunnelAddresses(draft: StateMaps, self: ClusterNode, dev: string, v6: boolean): void {
  if (dev === WIREGUARD_DEVICE) {
    for (const address of listTunnelAddresses(self, v6)) addAddress(draft, dev, address);
    return;
  }
  addAddress(draft, dev, self.vtep.ip);
  if (v6 && self.vtep.ip6 !== undefined) addAddress(draft, dev, self.vtep.ip6);
}

/**
 * Adds an address without IPv6 duplicate address detection. Assigned addresses are unique, and detection never finishes
 * on a bridge without ports.
 */
function addAddress(draft: StateMaps, dev: string, address: Prefix): void {
  const spec: AddressSpec = address.ip.family === 6 ? { dev, address, noDad: true } : { dev, address };
  draft.addresses.set(addressKey(spec), spec);
}

function addBridge(draft: StateMaps, overlay: Overlay, self: ClusterNode, mtu: number): BridgeSpec {
  const name = bridgeName("m", overlay.name);
  const gateways = listSubnets(subnetsOf(self, overlay)).map(subnetGateway);
  for (const gateway of gateways) addAddress(draft, name, gateway);
  const mac = gateways[0] === undefined ? {} : { mac: bridgeMac(gateways[0].ip) };
  return { kind: "bridge", name, ...mac, mtu, up: true, alias: `${OWNER_ALIAS} ${overlay.name}` };
}

/** DC/OS lets the kernel choose a rule's priority. */
function addRule(draft: StateMaps, from: Prefix, { isTunnelOnly }: OverlayScope): void {
  // systemd-networkd deletes the rules that it did not create, unless their protocol is `kernel`.
  const rule: Rule = {
    family: from.ip.family,
    from,
    table: AGENT_TABLE,
    ...(isTunnelOnly ? {} : { priority: RULE_PRIORITIES.overlay }),
    protocol: KERNEL_PROTOCOL,
  };
  draft.rules.set(ruleKey(rule), rule);
}

/**
 * Number of peers that share a route metric. Linux scans all IPv4 routes with the same link and metric when it adds a
 * gateway (fib_find_info), so a single metric would make setup time quadratic.
 */
const PEERS_PER_METRIC = 256n;

/** Derives the route metric from the peer's endpoint number. The metric serves only to speed up insertion. */
export function routeMetric(
  { vtep: { ip } }: ClusterNode,
  family: Family,
  { isTunnelOnly }: OverlayScope,
): Pick<Route, "priority"> {
  if (family === 6 || isTunnelOnly) return {};
  const priority = Number((ip.ip.value - firstAddress(ip).value) / PEERS_PER_METRIC);
  return priority === 0 ? {} : { priority };
}

interface Tunnel {
  readonly dev: string;
  readonly v6: boolean;
  /** Maximum packet size to the peer in bytes, if lower than the link MTU. */
  readonly pathMtu: number | undefined;
  /** The static addresses that the peer's containers have. */
  readonly staticAddresses: readonly Ip[];
  readonly scope: OverlayScope;
}

export function remoteEndpoint({ address }: ClusterNode, peer: ClusterNode): Ip | undefined {
  return [peer.address, peer.address6].find((ip) => ip?.family === address.family);
}

/** Adds a peer's FDB entry and neighbors. `remote` is its underlay address in this node's family, if it has one. */
function addVxlanEntries(draft: StateMaps, peer: ClusterNode, dev: string, remote: Ip | undefined, v6: boolean): void {
  const { mac } = peer.vtep;
  if (remote !== undefined) draft.fdb.set(fdbKey({ dev, mac }), { dev, mac, remote });
  for (const { ip } of listTunnelAddresses(peer, v6)) addNeighbor(draft, dev, ip, mac);
}

/**
 * Adds a peer's routes. Routes carry any reduced path MTU, so this host generates the ICMP errors for oversized
 * packets. Containers then learn the MTU immediately, even if firewalls drop remote ICMP.
 */
function addPeerRoutes(
  draft: StateMaps,
  peer: ClusterNode,
  overlays: readonly Overlay[],
  { dev, v6, pathMtu, scope, staticAddresses }: Tunnel,
): void {
  const protocol = scope.isTunnelOnly ? DCOS_ROUTE_PROTOCOL : ROUTE_PROTOCOL;
  const egress = { dev, protocol, ...(pathMtu === undefined ? {} : { mtu: pathMtu, lockedMtu: true }) };
  // WireGuard selects the peer by destination, and needs no gateway. With `onlink`, a route stays valid while the
  // device's address is being restored. Linux 3.10 lacks it for IPv6.
  const via = (gateway: Ip) =>
    dev === WIREGUARD_DEVICE ? egress : { gateway, ...egress, ...(!scope.isTunnelOnly && { onlink: true }) };
  const { ip, ip6 } = peer.vtep;
  const via4 = { ...via(ip.ip), ...routeMetric(peer, 4, scope) };
  const via6 = v6 && ip6 !== undefined ? via(ip6.ip) : undefined;
  for (const dst of listTunneledAddresses(peer, !scope.isTunnelOnly)) {
    const next = dst.ip.family === 4 ? via4 : via6;
    if (next !== undefined) addRoute(draft, { dst, ...next, table: AGENT_TABLE });
  }
  for (const overlay of overlays) {
    const subnets = subnetsOf(peer, overlay);
    for (const dst of subnets.v4 === undefined ? [] : listRoutedPrefixes(overlay, subnets.v4))
      addRoute(draft, { dst, ...via4 });
    if (subnets.v6 !== undefined && via6 !== undefined) addRoute(draft, { dst: subnets.v6, ...via6 });
  }
  for (const each of staticAddresses) addRoute(draft, { dst: hostPrefix(each), ...via4 });
}

/**
 * Returns the destinations that are routed to the owner of an IPv4 subnet. They exclude static addresses, so that the
 * connected route of the local bridge applies to such an address unless another node has the container.
 */
export function listRoutedPrefixes(overlay: Overlay, subnet: Prefix): Prefix[] {
  if (overlay.static === undefined) return [subnet];
  return splitAround(subnet, listStaticAddresses(overlay)).flatMap(({ first, last }) => prefixesBetween(first, last));
}

/**
 * Flat networks often lie in Docker's default address pools, and Docker avoids only ranges that have an on-link route.
 * A route keeps Docker from using such a range for another network while the node has no bridge.
 */
function reserveFlatRanges(draft: StateMaps, overlays: readonly Overlay[], dev: string): void {
  for (const { gateway, v4 } of overlays) {
    if (gateway === undefined || v4 === undefined) continue;
    addRoute(draft, { dst: v4.subnet, dev, priority: RESERVATION_METRIC, protocol: ROUTE_PROTOCOL });
  }
}

/** Required encryption claims the whole ranges, because this node may not know every allocation yet. */
function claimAddresses(
  overlay: Overlay,
  { cluster, encryption, allocated: earlier = [] }: DesiredStateInput,
): FilteredOverlay & Pick<DesiredState, "allocated" | "claimed"> {
  const allocated = listAllocated(overlay, cluster, earlier);
  return { ...overlay, allocated, claimed: encryption?.mode === "required" ? listRanges([overlay]) : allocated };
}

/**
 * Keeps packets for the subnet of a removed node from leaving by the default route. These routes have no link, so they
 * also apply while the tunnel device is missing.
 */
function rejectUnroutedSubnets(draft: StateMaps, claimed: readonly Prefix[]): void {
  for (const dst of claimed)
    addRoute(draft, { dst, unreachable: true, priority: UNREACHABLE_METRIC, protocol: ROUTE_PROTOCOL });
}

function addNeighbor(draft: StateMaps, dev: string, ip: Ip, mac: string): void {
  const neighbor: Neighbor = { dev, ip, mac, permanent: true };
  draft.neighbors.set(neighborKey(neighbor), neighbor);
}

function addRoute(draft: StateMaps, route: Route): void {
  draft.routes.set(routeKey(route), route);
}

/** Returns a node's subnets in the families that are usable locally. */
function subnetsOf(node: ClusterNode, overlay: Overlay): NodeSubnets {
  const subnets = node.subnets.get(overlay.name);
  return {
    v4: overlay.v4 === undefined ? undefined : subnets?.v4,
    v6: overlay.v6 === undefined ? undefined : subnets?.v6,
  };
}

export function listSubnets({ v4, v6 }: NodeSubnets): Prefix[] {
  return [v4, v6].flatMap((subnet) => subnet ?? []);
}

function buildLocalNetwork(
  overlay: Overlay,
  overlayRanges: readonly Prefix[],
  self: ClusterNode,
  mtu: number,
): LocalNetwork {
  const ranges = listSubnets(subnetsOf(self, overlay)).map((subnet) => ({
    subnet: halves(subnet)[0],
    gateway: subnetGateway(subnet).ip,
  }));
  const { name, closed, internal } = overlay;
  const access = closed === true && ({ access: internal === true ? "internal" : "closed" } as const);
  const network = { name, bridge: bridgeName("m", name), mtu, ranges, overlayRanges, ...access };
  return isDockerOnly(overlay) ? { ...network, isDockerOnly: true } : network;
}

/** Returns the required sysctls. `own` lists the overlays that have a bridge on this node. */
function buildSysctls(
  tunnels: readonly string[],
  own: readonly Overlay[],
  { v6, tunnelsV6, hasIpv6 }: Record<"v6" | "tunnelsV6" | "hasIpv6", boolean>,
): Sysctl[] {
  const list: Sysctl[] = [
    { path: FORWARDING[4], value: "1" },
    // Use loose reverse path filtering. Peers send through the tunnel from their underlay addresses. Strict mode (RFC
    // 3704) would drop those packets, because the main table's reverse path is the underlay link.
    ...tunnels.map((dev) => ({ path: `net/ipv4/conf/${dev}/rp_filter`, value: "2", dev })),
  ];
  // Even on a network without IPv6, a container could advertise itself as the host's IPv6 router.
  for (const dev of hasIpv6 ? own.map(({ name }) => bridgeName("m", name)) : [])
    list.push({ path: `net/ipv6/conf/${dev}/accept_ra`, value: "0", dev });
  if (!tunnelsV6) return list;
  if (v6) list.push({ path: FORWARDING[6], value: "1" });
  const bridges = withFamily(own, 6).map((overlay) => bridgeName("m", overlay.name));
  for (const dev of [...tunnels, ...bridges]) list.push({ path: `net/ipv6/conf/${dev}/disable_ipv6`, value: "0", dev });
  // A bridge gets its link-local address when its first port is attached, and needs that address for neighbor
  // discovery. Duplicate address detection would delay the first container by a second.
  for (const dev of bridges) list.push({ path: `net/ipv6/conf/${dev}/accept_dad`, value: "0", dev });
  return list;
}

function withFamily(overlays: readonly Overlay[], family: Family): Overlay[] {
  return overlays.filter((overlay) => overlayRange(overlay, family) !== undefined);
}
