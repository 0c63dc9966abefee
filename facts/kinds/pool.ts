import { matching, maybe, object, text } from "../../lib/shape.ts";
import { natural } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/** A pool document of layer 7, as a node knows it. Key: the pool's name. Every node that serves it says the same, so
 *  that it outlives the one where it was written; the latest word counts. */
export interface PoolFact extends FactHead {
  readonly kind: "pool";
  readonly body: PoolBody;
}

export interface PoolBody {
  readonly name: string;
  /** Wall clock when it was written or deleted, milliseconds since 1970. */
  readonly at: number;
  /** JSON; absent once it is deleted. */
  readonly document?: string;
}

const poolBody = object<PoolBody>({
  name: matching(/^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/, "a pool's name", 63),
  at: natural,
  document: maybe(text(LIMIT.document)),
});

export const pools: KindDefinition<PoolFact> = {
  kind: "pool",
  order: 8,
  body: poolBody,
  keyOf: ({ name }) => name,
};
