import { formatPairPort } from "../../diagnosis/traffic/format.ts";
import { addCounts, compareTraffic, trafficPartyKey, zeroCounts } from "../../diagnosis/traffic/pairs.ts";
import type { Counts, PairTraffic, TrafficParty } from "../../diagnosis/traffic/report.ts";

/** All traffic from one party to another. */
export interface Arrow extends Counts {
  readonly key: string;
  readonly client: TrafficParty;
  readonly server: TrafficParty;
}

export interface Card {
  readonly key: string;
  readonly party: TrafficParty;
  /** The ports on which the party receives traffic. */
  readonly ports: readonly string[];
  readonly incoming: Counts;
}

export interface ServiceGraph {
  /** Both lists are sorted by key, so that the layout does not depend on the amount of traffic. */
  readonly cards: readonly Card[];
  readonly arrows: readonly Arrow[];
  readonly omittedArrows: number;
}

/** A larger graph is unreadable. */
export const MAX_CARDS = 20;
export const MAX_ARROWS = 30;

/** Selects the arrows with problems and then the busiest ones. */
export function buildGraph(pairs: readonly PairTraffic[], maxCards = MAX_CARDS): ServiceGraph {
  const all = new Map<string, Arrow>();
  for (const pair of pairs) {
    const { client, server } = pair;
    const key = JSON.stringify([trafficPartyKey(client), trafficPartyKey(server)]);
    all.set(key, addCounts(all.get(key) ?? { key, client, server, ...zeroCounts() }, pair));
  }
  const parties = new Map<string, TrafficParty>();
  const arrows: Arrow[] = [];
  for (const arrow of [...all.values()].sort(compareTraffic)) {
    const ends = new Map([arrow.client, arrow.server].map((party) => [trafficPartyKey(party), party]));
    const added = [...ends].filter(([key]) => !parties.has(key));
    if (arrows.length >= MAX_ARROWS || parties.size + added.length > maxCards) continue;
    for (const [key, party] of added) parties.set(key, party);
    arrows.push(arrow);
  }
  const cards = [...parties].map(([key, party]): Card => {
    const served = pairs.filter(({ server }) => trafficPartyKey(server) === key);
    const ports = [...new Set(served.map(formatPairPort))].sort();
    return { key, party, ports, incoming: served.reduce<Counts>(addCounts, zeroCounts()) };
  });
  return { cards: cards.sort(compareKeys), arrows: arrows.sort(compareKeys), omittedArrows: all.size - arrows.length };
}

function compareKeys(a: { readonly key: string }, b: { readonly key: string }): number {
  return a.key < b.key ? -1 : 1;
}

export type Verdict = "working" | "degraded" | "failing" | "denied";

/** A lower share of failures is normal, for example during a deployment. */
const DEGRADED_SHARE = 0.01;
const FAILING_SHARE = 0.5;

/** Returns the higher of the failure ratios of connections and of HTTP requests. */
export function failureShare({ successes, failures, requests, errors }: Counts): number {
  return Math.max(failures / (successes + failures || 1), errors / (requests || 1));
}

export function judgeTraffic(counts: Counts): Verdict {
  if (counts.denied > 0) return "denied";
  const share = failureShare(counts);
  if (share >= FAILING_SHARE) return "failing";
  return share >= DEGRADED_SHARE ? "degraded" : "working";
}
