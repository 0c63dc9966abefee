import { formatPairPort } from "../../diagnosis/traffic/format.ts";
import { addCounts, trafficPartyKey, zeroCounts } from "../../diagnosis/traffic/pairs.ts";
import {
  type Counts,
  type TrafficParty,
  type TrafficReport,
  type TrafficService,
  VISITORS,
} from "../../diagnosis/traffic/report.ts";
import { isBackground, nameBalancer } from "./parties.ts";

/** All traffic from one party to another. `from` and `to` are the keys of cards. */
export interface Arrow extends Counts {
  readonly key: string;
  readonly from: string;
  readonly to: string;
  /** The policies that refused some of the traffic. */
  readonly policies: Set<string>;
}

export interface Card {
  readonly key: string;
  readonly party: TrafficParty;
  /** The name without `group`. */
  readonly name: string;
  /** The framework, project or namespace. Only a service that has not ended has a group. */
  readonly group: string | undefined;
  /** The ports on which the party receives traffic. */
  readonly ports: string[];
  readonly incoming: Counts;
}

/** Both lists are sorted by key, so that the layout does not depend on the amount of traffic. */
export interface ServiceGraph {
  readonly cards: readonly Card[];
  readonly arrows: readonly Arrow[];
}

export function isVisitors({ kind, name }: TrafficParty): boolean {
  return kind === "external" && name === VISITORS;
}

/** Traffic within one service counts toward its card, and has no arrow. Background traffic is omitted. */
export function buildGraph({ pairs, services = [] }: Pick<TrafficReport, "pairs" | "services">): ServiceGraph {
  const known = new Map(services.map((service) => [service.name, service]));
  const cards = new Map<string, Card>();
  const arrows = new Map<string, Arrow>();
  const addCard = (party: TrafficParty): Card => {
    const key = trafficPartyKey(party);
    const card = cards.get(key) ?? { key, party, ...nameParty(party, known), ports: [], incoming: zeroCounts() };
    cards.set(key, card);
    return card;
  };
  for (const pair of pairs) {
    if (isBackground(pair)) continue;
    const [{ key: from }, { key: to, ports, incoming }] = [addCard(pair.client), addCard(pair.server)];
    addCounts(incoming, pair);
    if (!ports.includes(formatPairPort(pair))) ports.push(formatPairPort(pair));
    const key = JSON.stringify([from, to]);
    if (from === to) continue;
    const arrow = arrows.get(key) ?? { key, from, to, policies: new Set<string>(), ...zeroCounts() };
    arrows.set(key, addCounts(arrow, pair));
    for (const policy of pair.policies ?? []) arrow.policies.add(policy);
  }
  for (const { ports } of cards.values()) ports.sort();
  return { cards: [...cards.values()].sort(compareKeys), arrows: [...arrows.values()].sort(compareKeys) };
}

function nameParty(party: TrafficParty, known: ReadonlyMap<string, TrafficService>): Pick<Card, "name" | "group"> {
  const { kind, name } = party;
  if (isVisitors(party)) return { name: "Visitors", group: undefined };
  if (kind === "balancer") return { name: nameBalancer(name), group: undefined };
  const found = kind === "service" ? known.get(name) : undefined;
  return { name: found?.service ?? name, group: found?.group };
}

/** Keeps the selected cards, their arrows and their neighbors. */
export function selectNeighborhood({ cards, arrows }: ServiceGraph, isSelected: (card: Card) => boolean): ServiceGraph {
  const selected = new Set(cards.filter(isSelected).map(({ key }) => key));
  const kept = arrows.filter(({ from, to }) => selected.has(from) || selected.has(to));
  const ends = new Set(kept.flatMap(({ from, to }) => [from, to]));
  return { cards: cards.filter(({ key }) => selected.has(key) || ends.has(key)), arrows: kept };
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
