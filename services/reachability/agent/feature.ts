import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import type { RunningReachability } from "./start.ts";

/** Probes the other nodes, and flags the tasks that this node cannot reach. */
export const reachabilityFeature: Feature<RunningReachability> = {
  name: "reachability",
  needs: [clusterFeature],
  start: async (context) =>
    new (await import("./start.ts")).RunningReachability(context, context.get(clusterFeature).source),
};
