import type { ContainerNetwork, ContainerReport } from "../../inventory/container.ts";
import { type Flagged, markUnreachable } from "../../inventory/reachable.ts";
import { object } from "../../lib/formats/shape.ts";
import { containerShape, NETWORK_FIELDS } from "../container-shape.ts";
import type { FactHead, KindDefinition } from "../kind.ts";

/**
 * A running container's names and addresses on networks that exist only on its node. This is a separate kind, because
 * the addresses of an endpoint are cluster-wide. Key and owner: as for an endpoint.
 */
export interface LocalEndpointFact extends FactHead, Flagged {
  readonly kind: "local-endpoint";
  readonly body: ContainerReport;
}

export const localEndpoints: KindDefinition<LocalEndpointFact> = {
  kind: "local-endpoint",
  order: 12,
  isWrapped: true,
  body: containerShape(object<Omit<ContainerNetwork, "overlay">>(NETWORK_FIELDS), 0),
  keyOf: ({ id }, owner) => `${owner}~${id}`,
  choose([fact], { hasLeft, hostOf }) {
    if (fact === undefined || hasLeft(fact.owner)) return undefined;
    return hostOf(fact.owner) === "silent" ? markUnreachable(fact) : fact;
  },
};
