import { maybe, object, oneOf, text } from "../../lib/formats/shape.ts";
import { natural, overlayName } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/** An overlay's status on a node. Key: the overlay name. Owner: the node. */
export interface StatusFact extends FactHead {
  readonly kind: "status";
  readonly body: StatusBody;
}

export interface StatusBody {
  readonly overlay: string;
  readonly state: "configuring" | "ok" | "failed";
  /** The cause, if the state is `failed`. */
  readonly error?: string;
  /** The overlay whose status has the cause. If this field is set, `error` only refers to that overlay. */
  readonly errorOverlay?: string;
  /** Number of local containers attached to the overlay, if known. */
  readonly containers?: number;
  /** The number of those containers that Docker runs. Absent if there are no containers. */
  readonly docker?: number;
}

const statusBody = object<StatusBody>({
  overlay: overlayName,
  state: oneOf("configuring", "ok", "failed"),
  error: maybe(text(LIMIT.sentence)),
  errorOverlay: maybe(overlayName),
  containers: maybe(natural),
  docker: maybe(natural),
});

export const statuses: KindDefinition<StatusFact> = {
  kind: "status",
  order: 3,
  body: statusBody,
  keyOf: ({ overlay }) => overlay,
};
