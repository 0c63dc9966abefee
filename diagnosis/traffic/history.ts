import { addCounts, addPolicies, compareTraffic, matchesPair, pairKey, weigh, zeroCounts } from "./pairs.ts";
import {
  COUNTERS,
  type Counts,
  HISTORY_MINUTES,
  MAX_PAIRS,
  MAX_POLICIES,
  MINUTE_MS,
  type Pair,
  type PairTraffic,
  type TrafficQuery,
} from "./report.ts";

const SLOTS = HISTORY_MINUTES + 1;
const WIDTH = COUNTERS.length;
/** A pair's activity is multiplied by this factor each minute, so that current traffic displaces past traffic. */
const DECAY = 0.5;

/** A ring of minutes with one value for each counter: 3.4 kB. */
type Ring = Float64Array;

interface Series {
  readonly pair: Pair;
  readonly ring: Ring;
  activity: number;
  lastMinute: number;
  /** The last minute in which each policy refused the pair, oldest first. */
  refusedIn?: Map<string, number>;
}

/** One node's answer to a query. */
export interface HistoryExcerpt {
  readonly pairs: PairTraffic[];
  readonly other: Counts;
  /** Oldest first. The last entry is the current minute. */
  readonly minutes: Counts[];
  /** True if traffic in the queried time was not attributed to its pair. */
  readonly hasOverflowed: boolean;
}

/** An hour of per-minute counts for one node's busiest pairs. The traffic of all other pairs is added up. */
export class TrafficHistory {
  readonly #series = new Map<string, Series>();
  readonly #other: Ring = new Float64Array(SLOTS * WIDTH);
  readonly #maxPairs: number;
  /** Counts minutes without ever going back, unlike the wall clock. */
  #sequence = SLOTS;
  #wallMinute: number | undefined;

  constructor(maxPairs = MAX_PAIRS) {
    this.#maxPairs = maxPairs;
  }

  get size(): number {
    return this.#series.size;
  }

  /** Adds traffic to the minute of `now`. If the history is full, a new pair replaces a less active one. */
  *record(now: number, traffic: Iterable<PairTraffic>): Generator<void> {
    this.#advance(now);
    const added: PairTraffic[] = [];
    for (const entry of traffic) {
      const series = this.#series.get(pairKey(entry));
      if (series !== undefined) this.#add(series, entry);
      else if (weigh(entry) > 0) added.push(entry);
      yield;
    }
    const isTight = this.#series.size + added.length > this.#maxPairs;
    const weakest = isTight ? [...this.#series].sort(([, a], [, b]) => b.activity - a.activity) : [];
    for (const entry of isTight ? added.sort((a, b) => weigh(b) - weigh(a)) : added) {
      this.#insert(entry, weakest);
      yield;
    }
  }

  read(now: number, query: TrafficQuery): HistoryExcerpt {
    this.#advance(now);
    const { service, vip, protocol, minutes, limit } = query;
    const overflow = this.#sum(this.#other, minutes);
    // The overflow has no names, so it is part of a result only if no filter applies.
    const isFiltered = (service ?? vip ?? protocol) !== undefined;
    const all = isFiltered ? new Float64Array(SLOTS * WIDTH) : this.#other.slice();
    const pairs: PairTraffic[] = [];
    for (const { pair, ring, refusedIn = [] } of this.#series.values()) {
      if (!matchesPair(pair, query)) continue;
      addRing(all, ring);
      const counts = this.#sum(ring, minutes);
      const policies = [...refusedIn].flatMap(([name, minute]) => (this.#sequence - minute <= minutes ? name : []));
      if (weigh(counts) > 0) pairs.push(addPolicies({ ...pair, ...counts }, { policies }));
    }
    const omitted = pairs.sort(compareTraffic).splice(limit);
    return {
      pairs,
      other: omitted.reduce<Counts>(addCounts, isFiltered ? zeroCounts() : { ...overflow }),
      minutes: Array.from({ length: SLOTS }, (_, index) => this.#sum(all, SLOTS - 1 - index, SLOTS - 1 - index)),
      hasOverflowed: weigh(overflow) > 0,
    };
  }

  #insert(entry: PairTraffic, weakest: [string, Series][]): void {
    const { client, server, protocol, port, vip } = entry;
    const key = pairKey(entry);
    if (!this.#series.has(key) && (this.#series.size < this.#maxPairs || this.#evict(weigh(entry), weakest))) {
      const pair = { client, server, protocol, port, ...(vip !== undefined && { vip }) };
      this.#series.set(key, { pair, ring: new Float64Array(SLOTS * WIDTH), activity: 0, lastMinute: 0 });
    }
    const series = this.#series.get(key);
    if (series === undefined) this.#write(this.#other, entry);
    else this.#add(series, entry);
  }

  #evict(activity: number, weakest: [string, Series][]): boolean {
    const [key, series] = weakest.at(-1) ?? [];
    if (key === undefined || series === undefined || series.activity >= activity) return false;
    weakest.pop();
    addRing(this.#other, series.ring);
    return this.#series.delete(key);
  }

  #add(series: Series, counts: PairTraffic): void {
    this.#write(series.ring, counts);
    series.activity += weigh(counts);
    series.lastMinute = this.#sequence;
    for (const name of counts.policies?.slice(0, MAX_POLICIES) ?? []) {
      const others = [...(series.refusedIn ?? [])].filter(([other]) => other !== name);
      series.refusedIn = new Map([...others.slice(1 - MAX_POLICIES), [name, this.#sequence]]);
    }
  }

  #write(ring: Ring, counts: Counts): void {
    const start = this.#offset(0);
    for (const [index, name] of COUNTERS.entries()) ring[start + index] = (ring[start + index] ?? 0) + counts[name];
  }

  /** Adds up the minutes from `oldest` to `newest` minutes ago. */
  #sum(ring: Ring, oldest: number, newest = 0): Counts {
    const counts = zeroCounts();
    for (const [index, name] of COUNTERS.entries()) {
      let sum = 0;
      for (let age = newest; age <= oldest; age++) sum += ring[this.#offset(age) + index] ?? 0;
      counts[name] = sum;
    }
    return counts;
  }

  #offset(age: number): number {
    return ((this.#sequence - age) % SLOTS) * WIDTH;
  }

  #advance(now: number): void {
    const minute = Math.floor(now / MINUTE_MS);
    const elapsed = minute - (this.#wallMinute ?? minute);
    // A reading can be recorded just after a query has started the next minute.
    if (elapsed === -1) return;
    this.#wallMinute = minute;
    if (elapsed <= 0) return;
    this.#sequence += elapsed;
    const clear = (ring: Ring): void => {
      for (let age = 0; age < Math.min(elapsed, SLOTS); age++)
        ring.fill(0, this.#offset(age), this.#offset(age) + WIDTH);
    };
    clear(this.#other);
    for (const [key, series] of this.#series) {
      clear(series.ring);
      series.activity *= DECAY ** elapsed;
      if (this.#sequence - series.lastMinute >= SLOTS) this.#series.delete(key);
    }
  }
}

function addRing(sum: Ring, ring: Ring): void {
  for (let index = 0; index < sum.length; index++) sum[index] = (sum[index] ?? 0) + (ring[index] ?? 0);
}
