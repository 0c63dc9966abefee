import { formatTrafficParty } from "../../diagnosis/traffic/format.ts";
import type { Pair, TrafficParty, TrafficReport } from "../../diagnosis/traffic/report.ts";

// In the web UI, `external` means only "outside the cluster". The HTTP API also uses the word for the default
// load balancer pool, for that pool's task, and as the kind of the node's own DNS addresses.

const DEFAULT_POOL = "external";
/** The local network control block, the limited broadcast address, and the interface and link scopes of IPv6. */
const LINK_LOCAL_MULTICAST = /^(?:224\.0\.0\.\d+$|255\.255\.255\.255$|ff[\da-f][12]:)/;
const MULTICAST = /^(?:2(?:2[4-9]|3\d)\.|ff[\da-f]{2}:)/;

/** Makes a pool's task and its load balancer one party, and gives the node's DNS addresses the kind `dns`. */
export function classifyParties(report: TrafficReport, dnsAddresses: readonly string[]): TrafficReport {
  const pools = new Map(report.services?.map(({ name, pool }) => [name, pool]));
  const classify = (party: TrafficParty): TrafficParty => {
    const { kind, name } = party;
    const pool = kind === "service" ? pools.get(name) : undefined;
    if (pool !== undefined) return { kind: "balancer", name: pool };
    return kind === "external" && dnsAddresses.includes(name) ? { kind: "dns", name } : party;
  };
  const pairs = report.pairs.map((pair) => ({ ...pair, client: classify(pair.client), server: classify(pair.server) }));
  return { ...report, pairs };
}

/** Nearly every service uses DNS, and every host sends link-local multicast, so their arrows would cross all others. */
export function isBackground({ client, server }: Pair): boolean {
  if (client.kind === "dns" || server.kind === "dns") return true;
  return server.kind === "external" && LINK_LOCAL_MULTICAST.test(server.name);
}

export function isMulticast({ kind, name }: TrafficParty): boolean {
  return kind === "external" && (MULTICAST.test(name) || LINK_LOCAL_MULTICAST.test(name));
}

/** Returns the name of a load balancer's card. The name of the default pool is omitted. */
export function nameBalancer(pool: string): string {
  return pool === DEFAULT_POOL ? "Load balancer" : pool;
}

export function formatParty(party: TrafficParty): string {
  const { kind, name } = party;
  if (kind === "balancer") return name === DEFAULT_POOL ? "load balancer" : `load balancer ${name}`;
  if (kind === "dns") return name === "DNS" ? name : `DNS ${name}`;
  return isMulticast(party) ? `multicast ${name}` : formatTrafficParty(party);
}
