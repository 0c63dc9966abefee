import type { Kernel } from "../../../kernel/kernel.ts";
import { DIRECT_TABLE } from "../../../kernel/packet-path/identifiers.ts";
import { lookUpRoutes } from "../../../kernel/routing/route-lookup.ts";
import { contains, formatIp, formatPrefix, halves, type Ip, offsetIp, type Prefix } from "../../../lib/address.ts";
import { readDirectObjects } from "../routes.ts";

/** A direct route that the kernel uses. `overlay explain --json` prints these keys. */
export interface DirectRoute {
  /** The local subnet whose containers use the route. */
  readonly from: string;
  readonly nextHop: string;
  readonly dev: string;
  /** The rules and the route, in the style of the `ip` command. */
  readonly objects: readonly string[];
}

/**
 * Returns the direct route for local containers' packets to `to`. The kernel decides, because an earlier rule or a
 * `throw` route can override a direct route. Without `sources`, any container counts.
 */
export function findDirectRoute(host: Kernel, to: Ip, sources?: readonly Ip[]): DirectRoute | undefined {
  const { rules, routes } = readDirectObjects(host);
  const [route] = routes
    .filter(({ dst, gateway }) => gateway !== undefined && contains(dst, to))
    .sort((a, b) => b.dst.length - a.dst.length);
  if (route?.gateway === undefined || route.dev === undefined) return undefined;
  const used = rules.flatMap(({ from: subnet, to: range, incoming: bridge }) => {
    if (subnet === undefined || range === undefined || bridge === undefined || !contains(range, to)) return [];
    const incoming = host.link(bridge)?.index;
    if (incoming === undefined) return [];
    const local = (sources ?? listSampleSources(subnet)).filter((ip) => contains(subnet, ip));
    const results = host.enter(() => lookUpRoutes(local.map((from) => ({ from, to, incoming }))));
    if (!results.some((found) => found?.table === DIRECT_TABLE)) return [];
    const from = formatPrefix(subnet);
    return [{ from, object: `rule from ${from} to ${formatPrefix(range)} iif ${bridge} lookup ${DIRECT_TABLE}` }];
  });
  if (used[0] === undefined) return undefined;
  const nextHop = formatIp(route.gateway);
  const routeObject = `route ${formatPrefix(route.dst)} via ${nextHop} dev ${route.dev} table ${DIRECT_TABLE}`;
  return { from: used[0].from, nextHop, dev: route.dev, objects: [...used.map(({ object }) => object), routeObject] };
}

/** Returns the first container address of each bridge, because the kernel can reject a source from the other bridge. */
function listSampleSources(subnet: Prefix): Ip[] {
  return halves(subnet).flatMap(({ ip }) => offsetIp(ip, 2) ?? []);
}
