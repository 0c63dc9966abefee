import * as v from "valibot";
import type { ApiState } from "../../agent/http/state.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import { APPLY_TIMEOUT_MS, awaitLocalResult, inspectLocalResult } from "../api/pool-status.ts";
import type { DefinitionResult } from "../edge-lb/report.ts";
import type { L7State } from "../report.ts";

const QUERY_TIMEOUT_MS = 3000;
const MAX_PROBLEMS = 5;

const request = v.object({ name: v.string(), at: v.number() });
const problem = v.object({
  object: v.string(),
  at: v.exactOptional(v.string()),
  problem: v.string(),
  remedy: v.string(),
});
const outage = v.object({ backend: v.string(), cause: v.string() });
const response = v.object({
  result: v.exactOptional(
    v.object({
      state: v.picklist(["applied", "pending", "rejected"]),
      failure: v.exactOptional(v.string()),
      problems: v.pipe(v.array(problem), v.maxLength(MAX_PROBLEMS)),
      outages: v.exactOptional(v.pipe(v.array(outage), v.maxLength(MAX_PROBLEMS))),
    }),
  ),
});

/** Returns a node's result for the definition with the timestamp `at`. */
const GET_RESULT = defineMethod({ name: "pool.result", request, response, timeoutMs: QUERY_TIMEOUT_MS });
/** Waits until the node has a final result for that definition. */
const AWAIT_RESULT = defineMethod({
  name: "pool.await",
  request,
  response,
  timeoutMs: APPLY_TIMEOUT_MS + QUERY_TIMEOUT_MS,
});

/** Lets other nodes query this node's result for a pool definition. */
export function servePoolResults(source: ClusterSource, l7: L7State): Cancel {
  const state = {
    self: source.self,
    l7: () => l7,
    pools: () => source.pools.latest(),
    facts: () => source.facts.view.snapshot(),
  };
  const cancels = [
    source.rpc.handle(GET_RESULT, ({ name, at }) => inspectLocalResult(state, name, at).then(toResponse)),
    source.rpc.handle(AWAIT_RESULT, ({ name, at }) => awaitLocalResult(state, name, at, systemClock).then(toResponse)),
  ];
  return () => {
    for (const cancel of cancels) cancel();
  };
}

/**
 * Returns another node's result for the pool definition with the timestamp `at`, or undefined if that node does not
 * serve the pool. If `waits` is true, the node first waits for its final result. Rejects with a NetError.
 */
export async function queryPool(
  { rpc }: Pick<ApiState, "rpc">,
  node: string,
  query: { readonly name: string; readonly at: number },
  waits: boolean,
): Promise<DefinitionResult | undefined> {
  return (await rpc().call(node, waits ? AWAIT_RESULT : GET_RESULT, query)).result;
}

function toResponse(result: DefinitionResult | undefined): v.InferOutput<typeof response> {
  if (result === undefined) return {};
  const { outages, ...rest } = result;
  const problems = result.problems.filter(({ isNote }) => !isNote).slice(0, MAX_PROBLEMS);
  return { result: { ...rest, problems, ...(outages && { outages: outages.slice(0, MAX_PROBLEMS) }) } };
}
