import { isAgentPort } from "../firewall/agent-ports.ts";
import type {
  AddressSpec,
  BridgeSpec,
  FdbEntry,
  Link,
  LinkAddress,
  LinkChanges,
  LinkSpec,
  Neighbor,
  Operation,
  Route,
  Rule,
  VxlanSpec,
} from "../kernel/kernel.ts";
import { addressKey, fdbKey, neighborKey, routeKey, ruleKey } from "../kernel/object-keys.ts";
import { AGENT_TABLE, RULE_PRIORITIES } from "../kernel/packet-path/identifiers.ts";
import { equalIp, firstAddress, hostPrefix, sameIp } from "../lib/address.ts";
import { runSteps, type Steps } from "../lib/scheduling/steps.ts";
import { WIREGUARD_DEVICE } from "./encryption/model.ts";
import { findRouteConflicts, isOwnRoute, type RouteConflict } from "./host-routes.ts";
import { planPorts } from "./ports.ts";
import {
  DCOS_ROUTE_PROTOCOL,
  type DesiredState,
  KERNEL_PROTOCOL,
  OVER_IPV6,
  OWNER_ALIAS,
  ROUTE_PROTOCOL,
  type Sysctl,
} from "./table.ts";

/** The metric that the kernel gives the connected route of an IPv6 address. */
const IPV6_CONNECTED_METRIC = 256;

/** Observed kernel state, read once per pass. */
export interface KernelState {
  readonly links: readonly Link[];
  readonly addresses: readonly LinkAddress[];
  /** IPv4 and IPv6 routes in the main table and table 42. */
  readonly routes: readonly Route[];
  /** IPv4 and IPv6 policy routing rules. */
  readonly rules: readonly Rule[];
  /** Neighbor entries on the tunnel device. */
  readonly neighbors: readonly Neighbor[];
  /** FDB entries on the tunnel device. */
  readonly fdb: readonly FdbEntry[];
  /** Returns a sysctl value, or undefined if the path does not exist. */
  readonly sysctl: (path: string) => string | undefined;
  /**
   * State of the isolation table. `fits` means that the desired commands were applied and the table has not changed
   * since.
   */
  readonly isolation: "absent" | "fits" | "differs";
}

/** Steps in execution order. Empty if the kernel is in sync. */
export interface Plan {
  /** True if the isolation table must be written or removed. This runs first, so that no container is exposed. */
  readonly isolation: boolean;
  readonly links: readonly Operation[];
  /** Applied after the link operations, because some sysctls belong to a link. */
  readonly sysctls: readonly Sysctl[];
  /** This node's own addresses and rules. */
  readonly local: readonly Operation[];
  /** Neighbor entries, FDB entries and routes for other nodes. */
  readonly peers: readonly Operation[];
  /** Messages about conflicting resources that must be left unchanged. */
  readonly conflicts: readonly string[];
  readonly routeConflicts: readonly RouteConflict[];
}

/**
 * Computes the steps from the observed to the desired state. Pure, and linear in the number of objects. Only these
 * resources are ever removed:
 * - routes in the main table and table 42 that have ROUTE_PROTOCOL or use the tunnel device, except kernel routes;
 * - permanent neighbors and all FDB entries on the tunnel device;
 * - addresses on the tunnel device and managed bridges, except link-local addresses;
 * - rules for table 42 at RULE_PRIORITIES.overlay and RULE_PRIORITIES.tunnel;
 * - VXLAN devices and empty bridges that have OWNER_ALIAS;
 * - the isolation table.
 * The scope of the desired state can exclude bridges and the entries of unknown peers.
 */
export function planOverlay(desired: DesiredState, observed: KernelState): Plan {
  const links = planLinks(desired, observed);
  const retained = withoutLinks(observed, links.replaced);
  const local = [
    ...planAddresses(desired, retained, links.replaced),
    ...planConnectedRoutes(desired, retained),
    ...planRules(desired, observed),
  ];
  return {
    isolation: observed.isolation !== (desired.isolation.length > 0 ? "fits" : "absent"),
    links: links.operations,
    sysctls: planSysctls(desired, observed, links.replaced),
    local,
    peers: runSteps(planPeers(desired, retained)),
    conflicts: links.conflicts,
    routeConflicts: findRouteConflicts(desired, retained.routes),
  };
}

/** The observed objects whose number grows with the cluster. */
export type PeerState = Pick<KernelState, "routes" | "neighbors" | "fdb">;

/** Computes {@link Plan.peers}, provided that no link has to be replaced. */
export function* planPeers(desired: DesiredState, observed: PeerState): Steps<Operation[]> {
  const managed = desired.scope.isShared ? withoutUnknownPeers(desired, observed) : observed;
  const entries = [...(yield* planNeighbors(desired, managed)), ...(yield* planFdb(desired, managed))];
  return [...entries, ...(yield* planRoutes(desired, managed))];
}

export function isEmpty(plan: Plan): boolean {
  return !plan.isolation && plan.links.length + plan.sysctls.length + plan.local.length + plan.peers.length === 0;
}

interface LinkPlan {
  readonly operations: readonly Operation[];
  /** Links that the operations create or delete. State observed on them is obsolete. */
  readonly replaced: ReadonlySet<string>;
  readonly conflicts: readonly string[];
}

function planLinks(desired: DesiredState, observed: KernelState): LinkPlan {
  const byName = new Map(observed.links.map((link) => [link.name, link]));
  const operations: Operation[] = [];
  const conflicts: string[] = [];
  const wanted: readonly LinkSpec[] = desired.vtep === undefined ? desired.bridges : [desired.vtep, ...desired.bridges];
  const names = new Set(wanted.map((spec) => spec.name));
  const isManaged = (link: Link): boolean => isOwnLink(link) && (link.kind === "vxlan" || !desired.scope.isTunnelOnly);
  for (const link of observed.links.filter((each) => !names.has(each.name) && isManaged(each))) {
    if (link.kind === "bridge" && hasPort(link, observed))
      conflicts.push(`${link.name} was not removed: containers are still attached`);
    else operations.push({ do: "link.delete", dev: link.name });
  }
  for (const spec of wanted) {
    const link = byName.get(spec.name);
    if (link === undefined) operations.push(...planLinkCreation(spec));
    else if (link.kind !== spec.kind)
      conflicts.push(`${spec.name} is a ${link.kind ?? "hardware"} link, not a ${spec.kind}: rename the link`);
    else if (spec.kind === "vxlan" && !vxlanMatches(spec, link)) {
      operations.push({ do: "link.delete", dev: spec.name }, ...planLinkCreation(spec));
    } else operations.push(...adjustLink(spec, link));
  }
  if (desired.wireguard !== undefined && byName.get(WIREGUARD_DEVICE)?.mtu !== desired.wireguard.mtu)
    operations.push({ do: "link.set", dev: WIREGUARD_DEVICE, set: desired.wireguard });
  if (!desired.scope.isTunnelOnly) operations.push(...planPorts(desired.networks, observed.links));
  return { operations, replaced: findReplacedLinks(operations), conflicts };
}

/**
 * Returns true if the overlay manages the link. Checks the link kind as well as the alias, because a container's veth
 * has the same alias prefix if its network is named `overlay`.
 */
export function isOwnLink(link: Link): boolean {
  const { kind, alias } = link;
  return (kind === "bridge" || kind === "vxlan") && alias?.startsWith(OWNER_ALIAS) === true && !isAgentPort(link);
}

/**
 * Plans the creation of a link. A bridge's MTU is set in a separate step: if the MTU is only given at creation, the
 * kernel still changes it to the lowest MTU of the bridge's ports.
 */
function planLinkCreation(spec: LinkSpec): Operation[] {
  if (spec.kind !== "bridge") return [{ do: "link.add", link: spec }];
  const { mtu, ...link } = spec;
  const addOperation: Operation = { do: "link.add", link };
  return mtu === undefined ? [addOperation] : [addOperation, { do: "link.set", dev: spec.name, set: { mtu } }];
}

function findReplacedLinks(operations: readonly Operation[]): Set<string> {
  const names = new Set<string>();
  for (const operation of operations) {
    if (operation.do === "link.add") names.add(operation.link.name);
    if (operation.do === "link.delete") names.add(operation.dev);
  }
  return names;
}

function hasPort(bridge: Link, observed: KernelState): boolean {
  return observed.links.some((link) => link.master === bridge.index && !isAgentPort(link));
}

/** Compares the attributes that require recreating the device. Changing the MAC in place would flush its neighbors. */
function vxlanMatches(spec: VxlanSpec, link: Link): boolean {
  const isOverIpv6 = link.alias?.endsWith(OVER_IPV6) === true;
  if (isOverIpv6 !== (spec.local?.family === 6)) return false;
  return link.vxlan?.vni === spec.vni && link.vxlan.port === spec.port && link.mac === spec.mac;
}

/** Plans in-place changes. A bridge keeps its MAC address, which containers have cached. */
function adjustLink(spec: LinkSpec, link: Link): Operation[] {
  const set: LinkChanges = {
    ...(spec.alias !== undefined && spec.alias !== link.alias ? { alias: spec.alias } : {}),
    ...(spec.mtu !== undefined && spec.mtu !== link.mtu ? { mtu: spec.mtu } : {}),
    ...(link.up ? {} : { up: true }),
  };
  return Object.keys(set).length === 0 ? [] : [{ do: "link.set", dev: spec.name, set }];
}

/** Drops the state observed on links that will be replaced. */
function withoutLinks(observed: KernelState, replaced: ReadonlySet<string>): KernelState {
  if (replaced.size === 0) return observed;
  const isOnKeptLink = ({ dev }: { readonly dev?: string }) => dev === undefined || !replaced.has(dev);
  return {
    ...observed,
    addresses: observed.addresses.filter(isOnKeptLink),
    routes: observed.routes.filter(isOnKeptLink),
    neighbors: observed.neighbors.filter(isOnKeptLink),
    fdb: observed.fdb.filter(isOnKeptLink),
  };
}

/** Drops the entries that the DC/OS daemon may have written for hosts that are not in the desired state. */
function withoutUnknownPeers({ routes, neighbors, fdb }: DesiredState, observed: PeerState): PeerState {
  return {
    routes: observed.routes.filter((route) => route.protocol === ROUTE_PROTOCOL || routes.has(routeKey(route))),
    neighbors: observed.neighbors.filter((entry) => neighbors.has(neighborKey(entry))),
    fdb: observed.fdb.filter((entry) => fdb.has(fdbKey(entry))),
  };
}

function planSysctls(desired: DesiredState, observed: KernelState, replaced: ReadonlySet<string>): Sysctl[] {
  return desired.sysctls.filter(({ path, value, dev }) => {
    if (dev !== undefined && replaced.has(dev)) return true;
    return observed.sysctl(path) !== value;
  });
}

function planAddresses(desired: DesiredState, observed: KernelState, replaced: ReadonlySet<string>): Operation[] {
  const present = new Map(observed.addresses.map((entry) => [addressKey(entry), entry]));
  const operations: Operation[] = [];
  const managedLinks = ownLinks(desired, observed);
  for (const [key, entry] of present) {
    if (desired.addresses.has(key) || !managedLinks.has(entry.dev) || entry.scope === "link") continue;
    if (key === desired.optionalAddress) continue;
    operations.push({ do: "address.delete", address: { dev: entry.dev, address: entry.address } });
  }
  for (const [key, address] of desired.addresses) {
    const entry = present.get(key);
    // An address that failed duplicate detection stays unusable until it is set again.
    if (entry?.dadFailed === true) operations.push(...planAddressReset(address));
    else if (entry === undefined)
      operations.push(replaced.has(address.dev) ? addOperation(address) : replaceOperation(address));
  }
  return operations;
}

/** The kernel creates a connected route only when an address is added or its link comes up. If another program deletes
 *  the route, local containers are unreachable until it is restored. */
function planConnectedRoutes(desired: DesiredState, observed: KernelState): Operation[] {
  const up = new Set(observed.links.filter((link) => link.up).map(({ name }) => name));
  const deviceRouteKey = (route: Route): string => `${route.dev} ${routeKey(route)}`;
  const present = new Set(observed.routes.filter(({ protocol }) => protocol === KERNEL_PROTOCOL).map(deviceRouteKey));
  return observed.addresses
    .filter((entry) => desired.addresses.has(addressKey(entry)) && up.has(entry.dev) && !entry.dadFailed)
    .filter(({ address }) => address.length < hostPrefix(address.ip).length)
    .map(connectedRoute)
    .filter((route) => !present.has(deviceRouteKey(route)))
    .map((route) => ({ do: "route.append", route }));
}

/** Returns the route that the kernel creates for an address. */
export function connectedRoute({ dev, address }: Pick<AddressSpec, "dev" | "address">): Route {
  const route = { dst: { ip: firstAddress(address), length: address.length }, dev, protocol: KERNEL_PROTOCOL };
  return address.ip.family === 4 ? { ...route, source: address.ip } : { ...route, priority: IPV6_CONNECTED_METRIC };
}

function addOperation(address: AddressSpec): Operation {
  return { do: "address.add", address };
}

function replaceOperation(address: AddressSpec): Operation {
  return { do: "address.replace", address };
}

function planAddressReset(address: AddressSpec): Operation[] {
  return [{ do: "address.delete", address }, addOperation(address)];
}

/**
 * Returns the tunnel devices and managed bridges. An adopted bridge is included only after an earlier pass has set its
 * ownership alias.
 */
function ownLinks(desired: DesiredState, observed: KernelState): Set<string> {
  const bridges = new Map<string, BridgeSpec>(desired.bridges.map((bridge) => [bridge.name, bridge]));
  const names = observed.links
    .filter((link) => bridges.has(link.name) && bridges.get(link.name)?.alias === link.alias)
    .map((link) => link.name);
  return new Set([
    ...names,
    ...(desired.vtep ? [desired.vtep.name] : []),
    ...(desired.wireguard ? [WIREGUARD_DEVICE] : []),
  ]);
}

/** Deletions come last, so that a range always has a rule while it is merged with another range. */
function planRules(desired: DesiredState, observed: KernelState): Operation[] {
  const present = new Set<string>();
  const operations: Operation[] = [];
  for (const rule of observed.rules) {
    const key = ruleKey(rule);
    const needed = desired.rules.has(key) && !present.has(key);
    present.add(key);
    const isOwn = rule.priority === RULE_PRIORITIES.overlay || rule.priority === RULE_PRIORITIES.tunnel;
    if (needed || rule.table !== AGENT_TABLE || !isOwn) continue;
    operations.push({ do: "rule.delete", rule });
  }
  const additions = [...desired.rules].flatMap(([key, rule]): Operation[] =>
    present.has(key) ? [] : [{ do: "rule.add", rule }],
  );
  return [...additions, ...operations];
}

/**
 * Plans the neighbor entries. Non-permanent entries are not deleted, because the kernel creates them for multicast
 * groups.
 */
function* planNeighbors(desired: DesiredState, observed: PeerState): Steps<Operation[]> {
  const present = new Map<string, Neighbor>();
  const operations: Operation[] = [];
  for (const entry of observed.neighbors) {
    yield;
    const key = neighborKey(entry);
    present.set(key, entry);
    if (entry.permanent && !desired.neighbors.has(key)) {
      operations.push({ do: "neighbor.delete", neighbor: { dev: entry.dev, ip: entry.ip } });
    }
  }
  for (const [key, neighbor] of desired.neighbors) {
    const entry = present.get(key);
    if (entry?.permanent === true && entry.mac === neighbor.mac) continue;
    operations.push({ do: "neighbor.replace", neighbor });
  }
  return operations;
}

function* planFdb(desired: DesiredState, observed: PeerState): Steps<Operation[]> {
  const present = new Map<string, FdbEntry[]>();
  const operations: Operation[] = [];
  for (const entry of observed.fdb) {
    yield;
    const key = fdbKey(entry);
    if (!desired.fdb.has(key)) operations.push({ do: "fdb.delete", entry });
    present.getOrInsert(key, []).push(entry);
  }
  for (const [key, entry] of desired.fdb) operations.push(...planFdbChanges(entry, present.get(key) ?? []));
  return operations;
}

/**
 * Plans the FDB changes for one MAC address. A MAC address can have several remote endpoints, and the kernel sends
 * frames to the first endpoint. If the only endpoint is stale, it is replaced atomically to avoid packet loss. If there
 * are several endpoints, the stale entries are deleted explicitly, because a replacement affects only the first entry.
 */
function planFdbChanges(entry: FdbEntry, present: readonly FdbEntry[]): Operation[] {
  const mismatched = present.filter(({ remote }) => !equalIp(remote, entry.remote));
  if (mismatched.length === present.length && mismatched.length <= 1) return [{ do: "fdb.replace", entry }];
  const removals = mismatched.map((other): Operation => ({ do: "fdb.delete", entry: other }));
  return mismatched.length < present.length ? removals : [...removals, { do: "fdb.add", entry }];
}

/**
 * Plans the route changes. Deletions come last, so that a subnet stays routable when it moves to a node with a
 * different metric.
 */
function* planRoutes(desired: DesiredState, observed: PeerState): Steps<Operation[]> {
  const present = new Map<string, Route[]>();
  const removals: Operation[] = [];
  for (const route of observed.routes) {
    yield;
    const key = routeKey(route);
    if (desired.routes.has(key)) {
      present.getOrInsert(key, []).push(route);
    } else if (isOwnRoute(route, desired)) removals.push({ do: "route.delete", route });
  }
  const changes: Operation[] = [];
  for (const [key, route] of desired.routes) {
    yield;
    changes.push(...planRouteChanges(route, present.get(key) ?? [], desired));
  }
  return [...changes, ...removals];
}

/**
 * Removes extra equal-cost paths, since a subnet belongs to one node. Replaces the first path atomically so that a
 * moved subnet stays routable. Never replaces an unmanaged route.
 */
function planRouteChanges(route: Route, present: readonly Route[], desired: DesiredState): Operation[] {
  // Add the route instead of replacing it. If a route that was not observed, such as a blackhole route, has the same
  // key, the addition fails and leaves that route intact.
  if (present.length === 0) return [{ do: "route.add", route }];
  const mismatched = present.filter((other) => !sameRoute(route, other, desired));
  const mismatchedOwnRoutes = mismatched.filter((other) => isOwnRoute(other, desired));
  if (mismatchedOwnRoutes.length < mismatched.length)
    return mismatchedOwnRoutes.map((other) => ({ do: "route.delete", route: other }));
  const removed = mismatched.length < present.length ? mismatched : mismatched.slice(1);
  const operations = removed.map((other): Operation => ({ do: "route.delete", route: other }));
  return mismatched.length < present.length ? operations : [...operations, { do: "route.replace", route }];
}

/**
 * Also compares the protocol, so that DC/OS routes (proto boot) are adopted and can be removed later. While the DC/OS
 * daemon still writes its routes, they keep their protocol.
 */
function sameRoute(wanted: Route, found: Route, { scope }: DesiredState): boolean {
  const hasProtocol = found.protocol === wanted.protocol || (scope.isShared && found.protocol === DCOS_ROUTE_PROTOCOL);
  const isSame = wanted.dev === found.dev && hasProtocol && found.mtu === wanted.mtu;
  return isSame && sameIp(wanted.gateway, found.gateway);
}
