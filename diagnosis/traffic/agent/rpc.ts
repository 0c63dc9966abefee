import * as v from "valibot";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import {
  COUNTERS,
  type Counts,
  HISTORY_MINUTES,
  MAX_ALIASES,
  MAX_PAIRS,
  MAX_POLICIES,
  PARTY_KINDS,
} from "../report.ts";

const text = v.pipe(v.string(), v.maxLength(1100));
const amount = v.pipe(v.number(), v.minValue(0), v.maxValue(Number.MAX_SAFE_INTEGER));
const integer = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(max));
/** In the order of `COUNTERS`. A peer can append values. */
const counts = v.pipe(v.array(amount), v.maxLength(32));
const party = v.object({ kind: v.fallback(v.picklist(PARTY_KINDS), "unknown"), name: text });
const pair = v.object({
  client: party,
  server: party,
  protocol: text,
  port: integer(65_535),
  vip: v.optional(text),
  policies: v.optional(v.pipe(v.array(text), v.maxLength(MAX_POLICIES), v.readonly())),
  counts,
});

const response = v.object({
  /** Set if the node is not counting now. */
  problem: v.optional(text),
  /** Set if some traffic is missing or not attributed. */
  overflow: v.optional(text),
  omitsBytes: v.optional(v.boolean()),
  omitsVisitors: v.optional(v.boolean()),
  /** Absent if the node names a Compose container by its own name, and not by its service. */
  namesServices: v.optional(v.boolean()),
  /** The node's current minute since 1970, which is the last entry of `minutes`. */
  minute: amount,
  /** The time since the history began. */
  ageMs: amount,
  /** The time that `pairs` and `other` cover. */
  coveredMs: amount,
  pairs: v.pipe(v.array(pair), v.maxLength(MAX_PAIRS)),
  other: counts,
  minutes: v.pipe(v.array(counts), v.maxLength(HISTORY_MINUTES + 1)),
});

export type NodeAnswer = v.InferOutput<typeof response>;

export const READ_TRAFFIC = defineMethod({
  name: "traffic.read",
  request: v.object({
    service: v.optional(text),
    aliases: v.optional(v.pipe(v.array(text), v.maxLength(MAX_ALIASES))),
    direction: v.optional(v.picklist(["in", "out"])),
    vip: v.optional(text),
    protocol: v.optional(text),
    minutes: integer(HISTORY_MINUTES),
    limit: integer(MAX_PAIRS),
  }),
  response,
  timeoutMs: 3000,
});

export function packCounts(values: Counts): number[] {
  return COUNTERS.map((name) => values[name]);
}

export function unpackCounts(values: readonly number[]): Counts {
  return Object.fromEntries(COUNTERS.map((name, index) => [name, values[index] ?? 0])) as Counts;
}
