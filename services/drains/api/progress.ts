import * as v from "valibot";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { type ChangeSource, callEveryNode, type NodeRef } from "../../../cluster/change-support.ts";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import type { Drained } from "../count.ts";

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

/** Counts the connections from one node's load balancers to the tasks of a drained node. */
export const COUNT_CONNECTIONS = defineMethod({
  name: "drain.count",
  request: v.object({ node: v.pipe(v.string(), v.maxLength(256)) }),
  response: v.object({ l4: count, l7: count }),
});

/** Counts the connections from one node's load balancers to drained tasks. */
export const COUNT_TASK_CONNECTIONS = defineMethod({
  name: "drain.count-tasks",
  request: v.object({ tasks: v.pipe(v.array(v.string()), v.readonly()) }),
  response: COUNT_CONNECTIONS.response,
});

export type ConnectionCounts = v.InferOutput<typeof COUNT_CONNECTIONS.response>;

/** The response of `GET /v1/drains/connections`. */
export interface DrainProgress {
  /** True if every node has applied the drain and has no connection left. */
  readonly isComplete: boolean;
  /** The sum of the counts in `nodes`. It is a lower bound unless `unknown` is empty. */
  readonly connections: number;
  /** The nodes whose load balancers still have connections. */
  readonly nodes: readonly (NodeRef & ConnectionCounts)[];
  /** The nodes that may have connections, or may open new ones. */
  readonly unknown: readonly (NodeRef & { readonly cause: string })[];
}

/** Queries every node. Only the load balancer that forwards a connection can count it. */
export async function gatherDrainProgress(
  source: ChangeSource,
  drained: Drained,
  isStatic: boolean,
): Promise<DrainProgress> {
  // The nodes of a static cluster share no tasks, so only this node has backends here.
  const { answers, unknown } = await ("node" in drained
    ? callEveryNode(source, COUNT_CONNECTIONS, drained, isStatic)
    : callEveryNode(source, COUNT_TASK_CONNECTIONS, drained, isStatic));
  const nodes = answers.map(({ response, ...each }) => ({ ...each, ...response })).filter(({ l4, l7 }) => l4 + l7 > 0);
  return {
    isComplete: nodes.length === 0 && unknown.length === 0,
    connections: nodes.reduce((sum, { l4, l7 }) => sum + l4 + l7, 0),
    nodes,
    unknown,
  };
}

export const DRAIN_STATE = new StateSlot<(drained: Drained) => Promise<DrainProgress>>("drain");
