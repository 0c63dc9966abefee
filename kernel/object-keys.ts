import type { Ip, Prefix } from "../lib/address.ts";
import type { FdbEntry, Link, Neighbor, Route, Rule } from "./kernel.ts";
import { MAIN_TABLE } from "./packet-path/identifiers.ts";

/**
 * The keys in this file match desired kernel objects to observed objects. A pass with 4,000 peers builds 20,000 keys,
 * so the keys use numeric addresses to avoid formatting costs.
 */
export function ipKey(ip: Ip): string {
  return `${ip.family}:${ip.value.toString(16)}`;
}

export function prefixKey({ ip, length }: Prefix): string {
  return `${ipKey(ip)}/${length}`;
}

/** Identifies a route by table, destination and metric. */
export function routeKey(route: Route): string {
  return `${route.table ?? MAIN_TABLE} ${prefixKey(route.dst)} ${metricOfRoute(route)}`;
}

/** The kernel's default metric is 0 for IPv4 and 1024 for IPv6. */
export function metricOfRoute({ priority, dst }: Route): number {
  return priority ?? (dst.ip.family === 4 ? 0 : 1024);
}

/** Ignores the priority, so that a rule created by DC/OS is adopted unchanged. */
export function ruleKey({ family, from, to, mark, table }: Rule): string {
  const selectors = [from, to].map((prefix) => (prefix === undefined ? "" : prefixKey(prefix)));
  return `${family} ${selectors.join(" ")} ${table}${mark === undefined ? "" : ` ${mark}`}`;
}

export function addressKey({ dev, address }: { readonly dev: string; readonly address: Prefix }): string {
  return `${dev} ${prefixKey(address)}`;
}

export function neighborKey({ dev, ip }: Pick<Neighbor, "dev" | "ip">): string {
  return `${dev} ${ipKey(ip)}`;
}

export function fdbKey({ dev, mac }: Pick<FdbEntry, "dev" | "mac">): string {
  return `${dev} ${mac}`;
}

export function subtract<T>(items: readonly T[], others: readonly T[], identify: (item: T) => string): T[] {
  const keys = new Set(others.map(identify));
  return items.filter((item) => !keys.has(identify(item)));
}

/** Lists the links with IPv4 routes. Such a link loses its routes without a notification when it goes down. */
export function listRoutedLinks(routes: readonly Route[]): Set<string> {
  const names = new Set<string>();
  for (const { dst, dev } of routes) if (dst.ip.family === 4 && dev !== undefined) names.add(dev);
  return names;
}

/** Changes if one of the named links goes down, comes up or is replaced. */
export function linkStatesKey(links: readonly Link[], names: ReadonlySet<string>): string {
  return links.flatMap(({ name, index, up }) => (names.has(name) ? `${name} ${index} ${up}` : [])).join();
}
