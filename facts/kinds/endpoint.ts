import type { ClusterNetwork, ContainerReport } from "../../inventory/container.ts";
import { type Flagged, markUnreachable } from "../../inventory/reachable.ts";
import { object } from "../../lib/formats/shape.ts";
import { containerShape, NETWORK_FIELDS } from "../container-shape.ts";
import { overlayName } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";

/** A running container's names and addresses on overlays. Key: `<owner>~<id>`. Owner: the container's node. */
export interface EndpointFact extends FactHead, Flagged {
  readonly kind: "endpoint";
  readonly body: ContainerReport<ClusterNetwork>;
}

export const endpoints: KindDefinition<EndpointFact> = {
  kind: "endpoint",
  order: 9,
  isWrapped: true,
  body: containerShape(object<ClusterNetwork>({ overlay: overlayName, ...NETWORK_FIELDS }), 1),
  keyOf: ({ id }, owner) => `${owner}~${id}`,
  choose([fact], { hasLeft, hostOf, probeResultOf }) {
    if (fact === undefined || hasLeft(fact.owner)) return undefined;
    return (probeResultOf(fact) ?? hostOf(fact.owner) === "serving") ? fact : markUnreachable(fact);
  },
};
