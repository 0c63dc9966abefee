import type { Kernel } from "../kernel/kernel.ts";
import { openRuntimeNetns } from "../kernel/runtime-netns.ts";
import { contains, formatIp, formatPrefix, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import type { DockerOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

/** A route in a container's namespace. */
export interface EndpointRoute {
  readonly destination: string;
  readonly gateway: Ip;
}

/** Docker's route type for a next hop. The hop must be in the container's subnet, as the bridge address is. */
const NEXT_HOP = 0;

/**
 * Returns the routes that an endpoint needs in addition to a default route. A container has one default route, so it
 * needs a route to the range of each of its other networks. Without closed overlays or address binding, any gateway
 * reaches every overlay. The route is then omitted, because Docker refuses to connect a container to a subnet that
 * overlaps one of its routes.
 * An internal network has no default route, so it also needs routes to `serviceRanges`.
 */
export function listEndpointRoutes(
  network: NetworkRecord,
  endpoint: EndpointRecord,
  overlays: readonly DockerOverlay[],
  serviceRanges: (overlay: DockerOverlay) => readonly Prefix[],
): EndpointRoute[] {
  const overlay = overlays.find(({ name }) => name === network.overlay);
  if (overlay === undefined || network.isLocal === true) return [];
  const hasRestrictions = overlays.some(({ closed, guard }) => closed === true || guard?.bindAddresses === true);
  if (!network.internal && network.isBound !== true && !hasRestrictions) return [];
  // A flat network's range is the container's own subnet.
  const ranges = [
    ...overlay.pools.flatMap(({ range, flat }) => (flat === undefined ? range : [])),
    ...(network.internal ? serviceRanges(overlay) : []),
  ];
  const gateways = listGateways(network, endpoint);
  return ranges.flatMap((range) => {
    const gateway = gateways.find(({ family }) => family === range.ip.family);
    return gateway === undefined ? [] : { destination: formatPrefix(range), gateway };
  });
}

/** Returns the routing fields of the response to Join. */
export function buildRoutingFields(
  network: NetworkRecord,
  endpoint: EndpointRecord,
  routes: readonly EndpointRoute[],
): object {
  const gateways = network.internal ? [] : listGateways(network, endpoint);
  const staticRoutes = routes.map(({ destination, gateway }) => ({
    Destination: destination,
    RouteType: NEXT_HOP,
    NextHop: formatIp(gateway),
  }));
  return {
    ...Object.fromEntries(gateways.map((ip) => [ip.family === 4 ? "Gateway" : "GatewayIPv6", formatIp(ip)])),
    ...(staticRoutes.length > 0 && { StaticRoutes: staticRoutes }),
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
  const errors = container.attempt(
    routes.map(({ destination, gateway }) => ({
      do: "route.replace",
      route: { dst: parsePrefix(destination), gateway },
    })),
  );
  return routes.filter((_route, index) => errors[index] === undefined).map(({ destination }) => destination);
}

/** Returns the gateways of the pools in which the endpoint has an address. */
function listGateways({ pools }: NetworkRecord, { addresses }: EndpointRecord): Ip[] {
  return pools
    .filter(({ pool }) => addresses.some((address) => contains(parsePrefix(pool), parsePrefix(address).ip)))
    .map(({ gateway }) => parseIp(gateway));
}
