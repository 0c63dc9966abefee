import { maybe, object, oneOf, text } from "../../lib/formats/shape.ts";
import { natural } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/**
 * Stops new virtual IP connections to a node or task. Key: `node/<id>` or `task/<key>`. Owner: the node that received
 * the drain request.
 */
export interface DrainFact extends FactHead {
  readonly kind: "drain";
  readonly body: DrainBody;
}

export interface DrainBody {
  /** The type of object that `id` identifies. For a task, `id` is its `keyOfTask`. */
  readonly target: "node" | "task";
  readonly id: string;
  /** Unix time in milliseconds. */
  readonly since: number;
  /** `SERVICE.GROUP` of a task. A drain outlives its task, and a stopped container returns with the same key. */
  readonly service?: string;
}

const drainBody = object<DrainBody>({
  target: oneOf("node", "task"),
  id: text(LIMIT.key),
  since: natural,
  service: maybe(text(LIMIT.text)),
});

export const drains: KindDefinition<DrainFact> = {
  kind: "drain",
  order: 6,
  body: drainBody,
  keyOf: ({ target, id }) => `${target}/${id}`,
};
