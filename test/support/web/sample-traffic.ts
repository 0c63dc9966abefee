import { addCounts, compareTraffic, zeroCounts } from "../../../diagnosis/traffic/pairs.ts";
import {
  type Counts,
  MINUTE_MS,
  type PairTraffic,
  type TrafficReport,
  VISITORS,
} from "../../../diagnosis/traffic/report.ts";
import { listSampleServices, samplePair } from "../diagnosis/traffic-pairs.ts";

const GROUPS = ["shop", "billing", "search", "accounts", "media", "analytics", "support", "mail", "ci", "wiki"];
/** The calls within each group of 15 services. */
const CALLS: Readonly<Record<string, readonly string[]>> = {
  proxy: ["web", "api", "admin"],
  web: ["sessions", "catalog", "auth"],
  api: ["orders", "catalog", "auth", "queue"],
  admin: ["orders", "reports"],
  catalog: ["cache", "index", "db"],
  orders: ["db", "queue"],
  auth: ["sessions", "db"],
  reports: ["db"],
  worker: ["queue", "db", "index"],
  cron: ["api", "reports"],
};
const PORTS: Readonly<Record<string, number>> = { db: 5432, cache: 6379, sessions: 6379, queue: 5672, index: 9200 };
const MINUTES = 5;

/** Returns the traffic of up to ten frameworks with 15 services each, with visitors and a few problems. */
export function sampleTraffic(groupCount: number): TrafficReport {
  const groups = GROUPS.slice(0, groupCount);
  const pairs: PairTraffic[] = [];
  const add = (client: string, server: string, overrides: Partial<PairTraffic> = {}): void => {
    const successes = 60 + ((pairs.length * 7919) % 23) ** 2 * 10;
    const port = PORTS[server.split(".")[0] ?? ""] ?? 80;
    pairs.push(
      samplePair(client, server, {
        port,
        successes,
        sentBytes: successes * 900,
        receivedBytes: successes * 9000,
        ...overrides,
      }),
    );
  };
  const problems: Readonly<Record<string, Partial<PairTraffic>>> = {
    "catalog.shop index.shop": { successes: 0, failures: 240 },
    "worker.shop index.shop": { successes: 0, failures: 60 },
    "admin.shop reports.shop": { successes: 460, failures: 40 },
    "cron.shop api.shop": { successes: 0, failures: 12, denied: 24, policies: ["shop-api"] },
    "orders.support db.support": { successes: 30, failures: 90 },
  };
  for (const [index, group] of groups.entries()) {
    for (const [client, servers] of Object.entries(CALLS))
      for (const server of servers)
        add(`${client}.${group}`, `${server}.${group}`, problems[`${client}.${group} ${server}.${group}`]);
    if (index % 3 === 0) add("", `proxy.${group}`, { client: { kind: "external", name: VISITORS }, port: 443 });
    if (index === 0) add(`orders.${group}`, "", { server: { kind: "external", name: "203.0.113.9" }, port: 443 });
    else
      for (const [step, client] of ["api", "worker", "orders", "cron"].entries())
        add(`${client}.${group}`, `api.${groups[(index + 1 + (step % (groups.length - 1))) % groups.length]}`);
  }
  add("web.shop", "", { server: { kind: "dns", name: "DNS" }, protocol: "udp", port: 53 });
  const total = pairs.reduce<Counts>(addCounts, zeroCounts());
  const end = Date.UTC(2026, 0, 5, 12);
  const history = Array.from({ length: 60 }, (_, minute) => {
    const share = (1 + Math.sin(minute / 7) / 5) / MINUTES;
    const scaled = Object.entries(total).map(([name, count]) => {
      return [name, minute < 48 && (name === "failures" || name === "denied") ? 0 : Math.round(count * share)];
    });
    return { at: new Date(end - (59 - minute) * MINUTE_MS).toISOString(), ...(Object.fromEntries(scaled) as Counts) };
  });
  const nodes = [{ id: "m1", name: "m1.shop.example", since: new Date(end - 60 * MINUTE_MS).toISOString(), ...total }];
  return {
    seconds: MINUTES * 60,
    total,
    pairs: pairs.sort(compareTraffic),
    other: zeroCounts(),
    history,
    nodes,
    incomplete: [],
    services: listSampleServices(pairs),
  };
}
