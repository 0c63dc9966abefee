import * as v from "valibot";
import type { ApiState } from "../../agent/http/state.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import type { DefinitionResult } from "../edge-lb/report.ts";

/** Maximum time that a write waits for a node to apply the change. */
export const APPLY_TIMEOUT_MS = 10_000;
const QUERY_TIMEOUT_MS = 3000;
export const MAX_PROBLEMS = 5;
const request = v.object({ name: v.string(), at: v.number() });

const problem = v.object({
  object: v.string(),
  at: v.exactOptional(v.string()),
  problem: v.string(),
  remedy: v.string(),
});

const outage = v.object({ backend: v.string(), cause: v.string() });

export const response = v.object({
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
export const GET_RESULT = defineMethod({ name: "pool.result", request, response, timeoutMs: QUERY_TIMEOUT_MS });

/** Waits until the node has a final result for that definition. */
export const AWAIT_RESULT = defineMethod({
  name: "pool.await",
  request,
  response,
  timeoutMs: APPLY_TIMEOUT_MS + QUERY_TIMEOUT_MS,
});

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
