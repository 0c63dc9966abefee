import type { EdgeCounts } from "../../lib/net/edge.ts";
import { addEdgeCounts, NO_COUNTS } from "./edge.ts";
import { addPolicies, pairKey, zeroCounts } from "./pairs.ts";
import type { Pair, PairTraffic } from "./report.ts";

/** On a busy pair, some handshakes are in progress at every reading. This share equals a round trip of 100 ms. */
const IN_FLIGHT_SHARE = 0.01;

interface Open {
  readonly pair: Pair;
  /** Attempts minus answers. Negative if a reading saw an answer before its attempt. */
  readonly count: number;
}

/**
 * Adds up the edges of each pair, and turns attempts and answers into successes and failures. An attempt without an
 * answer becomes a failure one reading later, because its answer can be in flight.
 */
export class OutcomeTracker {
  /** Has at most one entry for each pair of the last two readings. */
  #open = new Map<string, Open>();

  *convert(edges: Iterable<readonly [Pair, EdgeCounts]>): Generator<void, PairTraffic[]> {
    const sums = new Map<string, { pair: Pair; counts: EdgeCounts }>();
    for (const [key, { pair }] of this.#open) sums.set(key, { pair, counts: NO_COUNTS });
    for (const [pair, counts] of edges) {
      const key = pairKey(pair);
      const known = sums.get(key);
      const sum = addEdgeCounts({ ...(known?.counts ?? NO_COUNTS) }, counts);
      sums.set(key, { pair: addPolicies({ ...pair }, known?.pair ?? {}), counts: sum });
      yield;
    }
    const open = new Map<string, Open>();
    const traffic: PairTraffic[] = [];
    for (const [key, { pair, counts }] of sums) {
      const { sentBytes, receivedBytes } = counts;
      // Many UDP protocols never reply, so silence is not a failure.
      const { count, ...outcome } =
        pair.protocol === "tcp"
          ? settle(this.#open.get(key)?.count ?? 0, counts)
          : { count: 0, successes: counts.attempts };
      if (count !== 0) open.set(key, { pair: withoutPolicies(pair), count });
      traffic.push({ ...pair, ...zeroCounts(), ...outcome, sentBytes, receivedBytes });
      yield;
    }
    this.#open = open;
    return traffic;
  }
}

function settle(before: number, { attempts, accepted, resets }: EdgeCounts) {
  const change = attempts - accepted - resets;
  // A surplus of answers is carried for one reading only, so that it cannot hide later failures.
  const after = Math.max(before + change, Math.min(0, change));
  const unanswered = Math.max(0, Math.min(before, after) - Math.floor(attempts * IN_FLIGHT_SHARE));
  return { count: after - unanswered, successes: accepted, failures: resets + unanswered };
}

/** A busy pair can stay open for many readings, which would keep naming a policy that no longer refuses it. */
function withoutPolicies({ policies: _, ...pair }: Pair): Pair {
  return pair;
}
