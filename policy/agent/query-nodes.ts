import type { Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { compareText } from "../../lib/text/compare.ts";

export const CONCURRENCY = 16;

/** The reason that a node's data is missing, wholly or in part. */
interface Gap {
  readonly state: string;
  readonly cause: string;
}

type NoResponse = Gap & { readonly state: "no-response" };

export interface QueriedNode<G extends Gap> {
  readonly id: string;
  readonly name: string;
  /** Set if a call is known to be useless. */
  readonly gap?: G | undefined;
}

interface QueryOptions<G extends Gap> {
  readonly clock: Pick<Clock, "monotonic">;
  /** No further node is queried after this time. */
  readonly limitMs: number;
  /** The gap of a node that lacks the RPC method. */
  readonly unsupported: G;
}

/** Queries the nodes, and returns those that have a gap, sorted by name. A failed query becomes a gap. */
export async function queryNodes<G extends Gap, Node extends QueriedNode<G>>(
  nodes: readonly Node[],
  { clock, limitMs, unsupported }: QueryOptions<G>,
  query: (node: Node) => Promise<G | undefined>,
): Promise<((G | NoResponse) & Pick<Node, "id" | "name">)[]> {
  const deadline = clock.monotonic() + limitMs;
  const describeFailure = (error: unknown): G | NoResponse => {
    if (!(error instanceof NetError)) return { state: "no-response", cause: messageOf(error) };
    return error.code === "unsupported" ? unsupported : { state: "no-response", cause: error.reason ?? error.message };
  };
  const late = { state: "no-response", cause: "other nodes used up the time limit" } as const;
  const incomplete: ((G | NoResponse) & Pick<Node, "id" | "name">)[] = [];
  const queue = nodes.values();
  const work = async (): Promise<void> => {
    for (const node of queue) {
      const gap = node.gap ?? (clock.monotonic() > deadline ? late : await query(node).catch(describeFailure));
      if (gap !== undefined) incomplete.push({ id: node.id, name: node.name, ...gap });
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return incomplete.sort((a, b) => compareText(a.name, b.name));
}
