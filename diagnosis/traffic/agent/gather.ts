import type { Rpc } from "../../../cluster/rpc/rpc.ts";
import { describeMissedServices } from "../../../history/previous-release/traffic.ts";
import type { Clock } from "../../../lib/clock.ts";
import { forEachSliced } from "../../../lib/scheduling/time-slice.ts";
import { compareText } from "../../../lib/text/compare.ts";
import { type QueriedNode, queryNodes } from "../../../policy/agent/query-nodes.ts";
import { addCounts, addPolicies, compareTraffic, pairKey, weigh, zeroCounts } from "../pairs.ts";
import {
  type Counts,
  HISTORY_MINUTES,
  MINUTE_MS,
  type MissingNode,
  type NodeTraffic,
  type PairTraffic,
  type TrafficQuery,
  type TrafficReport,
} from "../report.ts";
import { type NodeAnswer, READ_TRAFFIC, unpackCounts } from "./rpc.ts";
import { MAX_NODES_WITH_VISITORS } from "./table-input.ts";

/** No further node is queried after this time. */
export const GATHER_LIMIT_MS = 8000;
const MAX_MERGED_PAIRS = 10_000;

export type Gap = Pick<MissingNode, "state" | "cause">;

const NO_BYTES = "bytes, because traffic_counters is set to connections";
const NO_VISITORS = `outside visitors, whose number is unknown in a cluster of more than ${MAX_NODES_WITH_VISITORS} nodes`;
const NOT_STARTED: Gap = { state: "not-counting", cause: "the node's agent is still starting" };

/** Queries the nodes and adds up their traffic. A node that fails is listed and does not fail the query. */
export async function gatherTraffic(
  { rpc, clock }: { readonly rpc: Pick<Rpc, "call">; readonly clock: Pick<Clock, "monotonic" | "now"> },
  nodes: readonly QueriedNode<Gap>[],
  query: TrafficQuery,
): Promise<TrafficReport> {
  const merger = new Merger(clock.now());
  const options = { clock, limitMs: GATHER_LIMIT_MS, unsupported: NOT_STARTED };
  const incomplete = await queryNodes(nodes, options, async (node): Promise<Gap | undefined> => {
    const answer = await rpc.call(node.id, READ_TRAFFIC, query);
    if (answer.problem === undefined || answer.pairs.length > 0) await merger.add(node, answer);
    if (answer.problem !== undefined) return { state: "not-counting", cause: answer.problem };
    if (answer.overflow !== undefined) return { state: "overflowed", cause: answer.overflow };
    const omitted = [
      answer.omitsBytes && NO_BYTES,
      answer.omitsVisitors && NO_VISITORS,
      describeMissedServices(query, answer),
    ];
    const cause = omitted.filter(Boolean).join("; ");
    return cause === "" ? undefined : { state: "not-counting", cause };
  });
  return { ...(await merger.finish(query.limit)), incomplete };
}

class Merger {
  readonly #now: number;
  readonly #minute: number;
  readonly #pairs = new Map<string, PairTraffic>();
  readonly #other = zeroCounts();
  /** Indexed by age in minutes. */
  readonly #minutes = Array.from({ length: HISTORY_MINUTES + 1 }, zeroCounts);
  readonly #nodes: NodeTraffic[] = [];
  #coveredMs = 0;
  #ageMs = 0;

  constructor(now: number) {
    this.#now = now;
    this.#minute = Math.floor(now / MINUTE_MS);
  }

  async add({ id, name }: QueriedNode<Gap>, answer: NodeAnswer): Promise<void> {
    const total = unpackCounts(answer.other);
    addCounts(this.#other, total);
    await forEachSliced(answer.pairs, ({ counts: packed, ...pair }) => {
      const [key, counts] = [pairKey(pair), unpackCounts(packed)];
      if (!this.#pairs.has(key) && this.#pairs.size < MAX_MERGED_PAIRS)
        this.#pairs.set(key, { ...pair, ...zeroCounts() });
      const sum = this.#pairs.get(key);
      addCounts(sum === undefined ? this.#other : addPolicies(sum, pair), counts);
      addCounts(total, counts);
    });
    // A minute can end during the query. A larger difference is a wrong clock, whose latest minute is still current.
    const shift = Math.abs(this.#minute - answer.minute) === 1 ? this.#minute - answer.minute : 0;
    for (const [age, counts] of answer.minutes.toReversed().entries()) {
      const sum = this.#minutes[Math.max(0, age + shift)];
      if (sum !== undefined) addCounts(sum, unpackCounts(counts));
    }
    const ageMs = Math.min(answer.ageMs, HISTORY_MINUTES * MINUTE_MS + (this.#now % MINUTE_MS));
    this.#nodes.push({ id, name, since: new Date(this.#now - ageMs).toISOString(), ...total });
    this.#coveredMs = Math.max(this.#coveredMs, answer.coveredMs);
    this.#ageMs = Math.max(this.#ageMs, ageMs);
  }

  async finish(limit: number): Promise<Omit<TrafficReport, "incomplete">> {
    const pairs = (await attachDenials([...this.#pairs.values()])).sort(compareTraffic);
    const other = pairs.splice(limit).reduce<Counts>(addCounts, this.#other);
    const first = Math.floor((this.#now - this.#ageMs) / MINUTE_MS);
    const oldest = Math.max(
      this.#minute - first,
      this.#minutes.findLastIndex((counts) => weigh(counts) > 0),
    );
    const history = this.#minutes
      .slice(0, this.#nodes.length === 0 ? 0 : oldest + 1)
      .map((counts, age) => ({ at: new Date((this.#minute - age) * MINUTE_MS).toISOString(), ...counts }));
    return {
      seconds: Math.round(this.#coveredMs / 1000),
      total: this.#nodes.reduce<Counts>(addCounts, zeroCounts()),
      pairs,
      other,
      history: history.reverse(),
      nodes: this.#nodes.sort((a, b) => compareText(a.name, b.name)),
    };
  }
}

/** A policy does not see the virtual IP. If all failed attempts of a pair used one, the denials belong to that pair. */
async function attachDenials(pairs: readonly PairTraffic[]): Promise<PairTraffic[]> {
  const groups = new Map<string, PairTraffic[]>();
  await forEachSliced(pairs, (pair) => void groups.getOrInsert(pairKey({ ...pair, vip: undefined }), []).push(pair));
  return [...groups.values()].flatMap((group) => {
    const denials = group.find((pair) => pair.denied > 0 && pair.denied === weigh(pair));
    const [failed, ...others] = group.filter(({ failures }) => failures > 0);
    if (denials === undefined || failed === undefined || others.length > 0) return group;
    addPolicies(addCounts(failed, denials), denials);
    return group.filter((pair) => pair !== denials);
  });
}
