import { list, matching, maybe, object, text } from "../../lib/formats/shape.ts";
import { natural } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";
import { hideRawText } from "../../cluster/definition/pool-raw-text.ts";

/**
 * A layer 7 pool definition. Key: the pool name. The latest write wins. Pools are stored in the cluster
 * definition, and mirrored in these facts.
 */
export interface PoolFact extends FactHead {
  readonly kind: "pool";
  readonly body: PoolBody;
}

export interface PoolBody {
  readonly name: string;
  /** Time of the last write or deletion, as Unix time in milliseconds. */
  readonly at: number;
  /** The pool definition as JSON. Absent if the pool was deleted. */
  readonly document?: string;
  /** The IDs of the nodes that were selected for the pool. */
  readonly nodes?: readonly string[];
}

const poolBody = object<PoolBody>({
  name: matching(/^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/, "a pool name of lowercase letters, digits and hyphens", 63),
  at: natural,
  document: maybe(text(LIMIT.document)),
  nodes: maybe(list(text(LIMIT.text), LIMIT.poolNodes)),
});

export const pools: KindDefinition<PoolFact> = {
  kind: "pool",
  order: 8,
  body: poolBody,
  keyOf: ({ name }) => name,
  redact: (body, hasWriteAccess) =>
    hasWriteAccess || body.document === undefined ? body : { ...body, document: hideRawText(body.document) },
};
