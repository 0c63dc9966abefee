import type { Kernel } from "../kernel/kernel.ts";
import { openRuntimeNetns } from "../kernel/netns/runtime.ts";
import {
  contains,
  formatIp,
  formatPrefix,
  halves,
  type Ip,
  type Prefix,
  parseIp,
  parsePrefix,
} from "../lib/address.ts";
import { isBoundIpv6Only } from "./ipv6-only.ts";
import type { DockerOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

/** A route in a container's namespace. */
export interface EndpointRoute {
  readonly destination: string;
  /** Absent if the destination is on the endpoint's link. */
  readonly gateway?: Ip;
}

/** Docker's route types. A next hop must be in the container's subnet, as the bridge address is. */
const ROUTE_TYPE = { nextHop: 0, connected: 1 } as const;

/** Returns the addresses that Docker assigns to the container's interface. */
export function listInterfaceAddresses(
  { isOneSubnet }: NetworkRecord,
  { addresses }: EndpointRecord,
  { pools }: DockerOverlay,
): readonly string[] {
  if (isOneSubnet !== true) return addresses;
  return addresses.map(parsePrefix).map(({ ip, length }) => {
    const range = pools.find((pool) => contains(pool.range, ip))?.range;
    return formatPrefix({ ip, length: range?.length ?? length });
  });
}

/**
 * Returns the routes that an endpoint needs in addition to a default route. A container has one default route, so it
 * needs a route to the range of each of its other networks. Without closed overlays or address binding, any gateway
 * reaches every overlay. The route is then omitted, because Docker refuses to connect a container to a subnet that
 * overlaps one of its routes.
 * An internal network has no default route, so it also needs routes to `serviceRanges`. So does an open IPv6-only
 * network, whose default route can arrive just after the container has started.
 */
export function listEndpointRoutes(
  network: NetworkRecord,
  endpoint: EndpointRecord,
  overlays: readonly DockerOverlay[],
  serviceRanges: () => readonly Prefix[],
): EndpointRoute[] {
  const overlay = overlays.find(({ name }) => name === network.overlay);
  if (overlay === undefined || network.isLocal === true) return [];
  const hasRestrictions = overlays.some(({ closed, guard }) => closed === true || guard?.bindAddresses === true);
  if (!network.internal && network.isBound !== true && !hasRestrictions) return [];
  const gateways = listGateways(network, endpoint);
  const viaGateway = (range: Prefix): EndpointRoute[] => {
    const gateway = gateways.find(({ family }) => family === range.ip.family);
    return gateway === undefined ? [] : [{ destination: formatPrefix(range), gateway }];
  };
  const ownRoutes = overlay.pools.flatMap(({ pool, range, flat }) => {
    if (flat === undefined && network.isOneSubnet !== true) return viaGateway(range);
    // The range is the container's own subnet, and the bridge answers ARP requests for it.
    if (range.ip.family === 4) return [];
    // IPv6 has no such proxy for a whole range, so more specific routes take the other nodes' addresses off the link.
    const remote = halves(range).flatMap(viaGateway);
    const local = formatPrefix(pool);
    return remote.length === 0
      ? []
      : [{ destination: local }, ...remote.filter(({ destination }) => destination !== local)];
  });
  const needsServiceRoutes = overlay.internal === true || (isBoundIpv6Only(network) && overlay.closed !== true);
  return [...ownRoutes, ...(needsServiceRoutes ? serviceRanges().flatMap(viaGateway) : [])];
}

/** Returns the routing fields of the response to Join. */
export function buildRoutingFields(
  network: NetworkRecord,
  endpoint: EndpointRecord,
  routes: readonly EndpointRoute[],
): object {
  const needsGatewayLink = endpoint.gateway !== undefined;
  const gateways = network.internal || needsGatewayLink ? [] : listGateways(network, endpoint);
  const staticRoutes = routes.map(({ destination, gateway }) => ({
    Destination: destination,
    ...(gateway === undefined
      ? { RouteType: ROUTE_TYPE.connected }
      : { RouteType: ROUTE_TYPE.nextHop, NextHop: formatIp(gateway) }),
  }));
  return {
    ...Object.fromEntries(gateways.map((ip) => [ip.family === 4 ? "Gateway" : "GatewayIPv6", formatIp(ip)])),
    ...(staticRoutes.length > 0 && { StaticRoutes: staticRoutes }),
    DisableGatewayService: !needsGatewayLink,
  };
}

/**
 * Adds routes to a running container, because Docker accepts routes only at Join. Returns the destinations that were
 * added. A route cannot be added if the container is stopping or has not started yet.
 */
export function addSandboxRoutes(
  kernel: Kernel,
  sandbox: string,
  routes: readonly EndpointRoute[],
  findEngineRoot: () => string | undefined,
): string[] {
  using netns = openRuntimeNetns(kernel, sandbox, findEngineRoot);
  if (netns === undefined) return [];
  using container = kernel.within(netns);
  // A route without a gateway belongs to one endpoint, and lasts as long as its interface.
  const shared = routes.flatMap(({ destination, gateway }) => (gateway === undefined ? [] : { destination, gateway }));
  const errors = container.attempt(
    shared.map(({ destination, gateway }) => ({
      do: "route.replace",
      route: { dst: parsePrefix(destination), gateway },
    })),
  );
  return shared.filter((_route, index) => errors[index] === undefined).map(({ destination }) => destination);
}

/** Returns the gateways of the pools in which the endpoint has an address. */
export function listGateways({ pools }: NetworkRecord, { addresses }: EndpointRecord): Ip[] {
  return pools
    .filter(({ pool }) => addresses.some((address) => contains(parsePrefix(pool), parsePrefix(address).ip)))
    .map(({ gateway }) => parseIp(gateway));
}
