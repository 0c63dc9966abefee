import type * as v from "valibot";
import type { ClusterSource } from "../../cluster/source.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import { AWAIT_RESULT, GET_RESULT, MAX_PROBLEMS, type response } from "../api/pool-query.ts";
import { awaitLocalResult, inspectLocalResult } from "../api/pool-status.ts";
import type { DefinitionResult } from "../edge-lb/report.ts";
import type { L7State } from "../report.ts";
import { L7_STATE } from "./state.ts";

/** Lets other nodes query this node's result for a pool definition. */
export function servePoolResults(source: ClusterSource, l7: L7State): Cancel[] {
  const state = {
    self: source.self,
    ...L7_STATE.provide(() => l7),
    pools: () => source.pools.latest(),
    facts: () => source.facts.view.snapshot(),
  };
  return [
    source.rpc.handle(GET_RESULT, ({ name, at }) => inspectLocalResult(state, name, at).then(toResponse)),
    source.rpc.handle(AWAIT_RESULT, ({ name, at }) => awaitLocalResult(state, name, at, systemClock).then(toResponse)),
  ];
}

function toResponse(result: DefinitionResult | undefined): v.InferOutput<typeof response> {
  if (result === undefined) return {};
  const { outages, ...rest } = result;
  const problems = result.problems.filter(({ isNote }) => !isNote).slice(0, MAX_PROBLEMS);
  return { result: { ...rest, problems, ...(outages && { outages: outages.slice(0, MAX_PROBLEMS) }) } };
}
