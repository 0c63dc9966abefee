import type { Alias } from "./answer.ts";
import { MESOS_ZONE } from "./mesos/zone.ts";
import type { Name } from "./name.ts";
import { isBelow } from "./reverse-zones.ts";
import type { Zone } from "./zone.ts";

/**
 * systemd-resolved accepts 256 domains per link. The remaining 64 are reserved for search domains and forward zones.
 */
const MAX_DOMAINS = 192;

/**
 * Returns the domains that a host's resolver must route to this server. The reverse names of individual node addresses
 * are omitted, because those names belong to the site's DNS.
 */
export function listRoutingDomains(zones: readonly Zone[], aliases: readonly Alias[]): Name[] {
  const served = zones.filter(({ name, countedAs }) => name !== "localhost" && countedAs === undefined);
  const names = new Set([MESOS_ZONE, ...aliases.map(({ from }) => from), ...served.map(({ name }) => name)]);
  // Reverse zones are dropped first, starting with the smallest, of which one range can have 128.
  const rank = (name: Name): number =>
    name.endsWith(".in-addr.arpa") ? name.split(".").length : Number(name.endsWith(".arpa"));
  return [...names]
    .filter((name) => !isBelow(name, names))
    .sort((a, b) => rank(a) - rank(b))
    .slice(0, MAX_DOMAINS);
}
