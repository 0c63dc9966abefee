import { COUNTERS, type Counts, MAX_POLICIES, type Pair, type TrafficFilter, type TrafficParty } from "./report.ts";

// Operations on pairs and their counts. This file is also compiled for the browser.

/** For ranking, this many bytes weigh as much as one connection. */
const BYTES_PER_CONNECTION = 10_000;

export function trafficPartyKey({ kind, name }: TrafficParty): string {
  return `${kind} ${name}`;
}

export function pairKey({ client, server, protocol, port, vip }: Pair): string {
  return JSON.stringify([client.kind, client.name, server.kind, server.name, protocol, port, vip]);
}

export function zeroCounts(): Counts {
  return { successes: 0, failures: 0, sentBytes: 0, receivedBytes: 0, denied: 0, requests: 0, errors: 0 };
}

/** Modifies and returns `sum`. */
export function addCounts<Sum extends Counts>(sum: Sum, counts: Partial<Counts>): Sum {
  const target: Counts = sum;
  for (const name of COUNTERS) target[name] += counts[name] ?? 0;
  return sum;
}

/** Adds the policies of `pair` to `sum`. Modifies and returns `sum`. */
export function addPolicies<Sum extends Pair>(sum: Sum, { policies = [] }: Pick<Pair, "policies">): Sum {
  if (policies.length === 0) return sum;
  const all = [...new Set([...(sum.policies ?? []), ...policies])];
  return Object.assign(sum, { policies: all.sort().slice(0, MAX_POLICIES) });
}

export function countProblems({ failures, denied, errors }: Counts): number {
  return failures + denied + errors;
}

/** Returns a measure of the amount of traffic, which is 0 only if there was none. */
export function weigh({ successes, failures, denied, requests, sentBytes, receivedBytes }: Counts): number {
  return successes + failures + denied + requests + (sentBytes + receivedBytes) / BYTES_PER_CONNECTION;
}

/** Sorts problems first, so that a limit removes only traffic that works. */
export function compareTraffic(a: Counts, b: Counts): number {
  return Math.sign(countProblems(b)) - Math.sign(countProblems(a)) || weigh(b) - weigh(a);
}

export function isNamed({ kind, name }: TrafficParty, service: string): boolean {
  return name === service || (kind === "service" && name.startsWith(`${service}.`));
}

export function matchesPair(pair: Pair, { service, aliases, direction, vip, protocol }: TrafficFilter): boolean {
  if (protocol !== undefined && pair.protocol !== protocol) return false;
  if (vip !== undefined && pair.vip !== vip && pair.vip?.startsWith(`${vip}:`) !== true) return false;
  if (service === undefined) return true;
  const matches = (party: TrafficParty): boolean =>
    isNamed(party, service) || (party.kind === "service" && aliases?.includes(party.name) === true);
  return (direction !== "in" && matches(pair.client)) || (direction !== "out" && matches(pair.server));
}
