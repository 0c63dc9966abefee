import { object, oneOf, text } from "../../lib/shape.ts";
import { natural } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/** What an operator drains: no new connections to it through virtual IPs. Key: `node/<id>` or `task/<key of the
 *  task>`. Owner: the node where it was asked for. */
export interface DrainFact extends FactHead {
  readonly kind: "drain";
  readonly body: DrainBody;
}

export interface DrainBody {
  /** Kind and id of what is drained; the id of a task is its key (`keyOfTask`). */
  readonly target: "node" | "task";
  readonly id: string;
  /** Wall clock, milliseconds since 1970. */
  readonly since: number;
}

const drainBody = object<DrainBody>({
  target: oneOf("node", "task"),
  id: text(LIMIT.key),
  since: natural,
});

export const drains: KindDefinition<DrainFact> = {
  kind: "drain",
  order: 6,
  body: drainBody,
  keyOf: ({ target, id }) => `${target}/${id}`,
};
