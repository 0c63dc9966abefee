import type { Feature } from "../../../agent/feature.ts";
import { createTotals } from "../report.ts";
import { listMarkers } from "./marker.ts";
import { FLOW_CACHE_METRICS } from "./metrics.ts";
import { listFlowCacheResources } from "./resources.ts";
import { FLOW_CACHE } from "./state.ts";

/** Forwards busy connections with eBPF. */
export const flowCacheFeature: Feature = {
  name: "flow-cache",
  since: "0.3.0",
  isEnabled: (config) => config.flow_cache !== "off",
  // A cache that is off still restores the conntrack timeouts of the connections that it has released.
  isStillNeeded: (context) => context.find(flowCacheFeature) !== undefined || listMarkers(context).length > 0,
  isOptional: true,
  start: async (context) => (await import("./start.ts")).startFlowCache(context),
  // Without a marker nothing is attached, and a search would load the implementation.
  disable: async () => undefined,
  metrics: FLOW_CACHE_METRICS,
  resources: listFlowCacheResources,
  status({ state }) {
    const cache = FLOW_CACHE.read(state);
    return {
      flowCache: cache?.report() ?? { state: "off", connections: 0 },
      flowCacheTraffic: (cache?.totals ?? createTotals()).traffic,
    };
  },
};
