import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { TRANSIT_TABLE } from "../../../firewall/forwarding/record.ts";
import type { TransitReconciler } from "./reconciler.ts";
import { DROPPED_TRANSIT, TRANSIT_RULES, type TransitObservations } from "./rules.ts";

const FINDINGS: FeatureFindings<TransitObservations> = {
  rules: TRANSIT_RULES,
  observe: (state) => ({ droppedTransit: DROPPED_TRANSIT.read(state) }),
};

/** Keeps a host whose forwarding dcos-net has enabled from routing for other machines. Starts before the overlay. */
export const transitFeature: Feature<TransitReconciler> = {
  name: "transit",
  needs: [clusterFeature, "nftables"],
  start: async (context) =>
    new (await import("./reconciler.ts")).TransitReconciler({ ...context, source: context.get(clusterFeature).source }),
  tables: [`ip ${TRANSIT_TABLE}`, `ip6 ${TRANSIT_TABLE}`],
  resources: async (host) => (await import("./resources.ts")).transitResources(host),
  findings: FINDINGS,
};
