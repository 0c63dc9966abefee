import type { Route } from "../kernel/kernel.ts";
import { metricOfRoute, routeKey } from "../kernel/object-keys.ts";
import { AGENT_TABLE, MAIN_TABLE } from "../kernel/packet-path/identifiers.ts";
import { contains, formatIp, formatPrefix, networkPrefix, overlaps } from "../lib/address.ts";
import { WIREGUARD_DEVICE } from "./encryption/model.ts";
import { type DesiredState, KERNEL_PROTOCOL, ROUTE_PROTOCOL } from "./table.ts";

/** Maximum number of conflicts to report. A host that imports many routes can have far more. */
const MAX_CONFLICTS = 20;

/** A route that an administrator or another program added and that competes with an overlay route. */
export interface RouteConflict {
  readonly message: string;
  /** The key of the overlay route whose traffic is diverted, if any. */
  readonly blockedRoute?: string;
}

/** Returns true if the overlay may replace or delete the route. */
export function isOwnRoute(route: Route, desired: DesiredState): boolean {
  if (route.protocol === ROUTE_PROTOCOL) return true;
  const isOnTunnel =
    route.dev === WIREGUARD_DEVICE ? desired.wireguard !== undefined : route.dev === desired.vtep?.name;
  return route.dev !== undefined && isOnTunnel && route.protocol !== KERNEL_PROTOCOL;
}

/**
 * Finds unmanaged routes that conflict with the overlay. A route conflicts if it lies within an overlay's range and
 * overlaps a node's subnet, or if it is in the overlay's policy routing table (`AGENT_TABLE`).
 */
export function findRouteConflicts(desired: DesiredState, routes: readonly Route[]): RouteConflict[] {
  const ranges = [...desired.rules.values()].flatMap(({ from }) => from ?? []);
  const bridges = new Set<string | undefined>([...desired.bridges.map(({ name }) => name), ...desired.flatBridges]);
  const candidates = routes.filter((route) => {
    if (isOwnRoute(route, desired) || (route.protocol === KERNEL_PROTOCOL && bridges.has(route.dev))) return false;
    return ranges.some(
      (range) => route.table === AGENT_TABLE || (range.length <= route.dst.length && contains(range, route.dst.ip)),
    );
  });
  if (candidates.length === 0) return [];
  const subnetRoutes: Route[] = [
    ...desired.addresses
      .values()
      .filter(({ dev }) => bridges.has(dev))
      .map(({ dev, address }) => ({ dev, dst: networkPrefix(address) })),
    ...desired.routes.values().filter(({ table = MAIN_TABLE, unreachable }) => table === MAIN_TABLE && !unreachable),
  ];
  const conflicts = candidates.values().flatMap((route): RouteConflict[] => {
    if (desired.routes.has(routeKey(route))) return [blockingConflict(route, route)];
    if (route.table !== AGENT_TABLE) return compareWithSubnets(route, subnetRoutes);
    return [{ message: `${describeHostRoute(route)} also applies to traffic from containers` }];
  });
  return conflicts.take(MAX_CONFLICTS).toArray();
}

/** Describes the conflict after the kernel refused to add `wanted`, for example because of a blackhole route. */
export function occupiedRouteConflict(wanted: Route): RouteConflict {
  return blockingConflict({ dst: wanted.dst, table: wanted.table ?? MAIN_TABLE }, wanted);
}

export function describeHostRoute({ dst, gateway, dev, table = MAIN_TABLE }: Route): string {
  const details = [
    gateway && `via ${formatIp(gateway)}`,
    dev && `dev ${dev}`,
    table !== MAIN_TABLE && `table ${table}`,
  ];
  return ["the unmanaged route", formatPrefix(dst), ...details.filter(Boolean)].join(" ");
}

function compareWithSubnets(route: Route, subnetRoutes: readonly Route[]): RouteConflict[] {
  const own = subnetRoutes.find(({ dst }) => overlaps(dst, route.dst));
  if (own === undefined || own.dev === route.dev) return [];
  const precedence = route.dst.length - own.dst.length || metricOfRoute(own) - metricOfRoute(route);
  if (precedence >= 0) return [blockingConflict(route, own)];
  return [
    {
      message: `overlay subnet ${formatPrefix(own.dst)} takes precedence over ${describeHostRoute(route)}`,
    },
  ];
}

function blockingConflict(route: Route, blocked: Route): RouteConflict {
  return {
    message: `${describeHostRoute(route)} conflicts with an overlay route and was left unchanged: delete the route or change the overlay's range`,
    blockedRoute: routeKey(blocked),
  };
}
