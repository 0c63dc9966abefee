import * as v from "valibot";
import { type ChangeSource, listAbsentNodes, nodeName } from "../../cluster/change-support.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import { compareText } from "../../lib/compare-text.ts";
import { messageOf, NetError } from "../../lib/error.ts";

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

/** Counts the connections from one node's load balancers to the tasks of a drained node. */
export const COUNT_CONNECTIONS = defineMethod({
  name: "drain.count",
  request: v.object({ node: v.pipe(v.string(), v.maxLength(256)) }),
  response: v.object({ l4: count, l7: count }),
});

export type ConnectionCounts = v.InferOutput<typeof COUNT_CONNECTIONS.response>;

interface NodeRef {
  readonly id: string;
  readonly name: string;
}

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
  node: string,
  isStatic: boolean,
): Promise<DrainProgress> {
  const refer = (id: string): NodeRef => ({ id, name: nodeName(source, id) });
  const nodes: DrainProgress["nodes"][number][] = [];
  // The nodes of a static cluster share no tasks, so only this node has backends here.
  const absent = isStatic ? [] : listAbsentNodes(source);
  const unknown = absent.map((id) => ({ ...refer(id), cause: "no agent is reachable" }));
  const live = [...source.members()].filter(({ status }) => status === "alive");
  await Promise.all(
    live.map(async ({ id }) => {
      try {
        const counts = await source.rpc.call(id, COUNT_CONNECTIONS, { node });
        if (counts.l4 + counts.l7 > 0) nodes.push({ ...refer(id), ...counts });
      } catch (error) {
        unknown.push({ ...refer(id), cause: describeFailure(error) });
      }
    }),
  );
  const byName = (a: NodeRef, b: NodeRef): number => compareText(a.name, b.name);
  return {
    isComplete: nodes.length === 0 && unknown.length === 0,
    connections: nodes.reduce((sum, { l4, l7 }) => sum + l4 + l7, 0),
    nodes: nodes.sort(byName),
    unknown: unknown.sort(byName),
  };
}

function describeFailure(error: unknown): string {
  if (!(error instanceof NetError)) return messageOf(error);
  return error.code === "unsupported" ? "the node runs an older release" : (error.said ?? error.message);
}
