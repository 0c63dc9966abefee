import type { Feature, RunningFeature } from "../../../agent/feature.ts";
import { messageOf } from "../../../lib/error.ts";
import { TRAFFIC_SINK, type TrafficSink } from "../../../overlay/agent/inputs.ts";
import { TrafficFeed } from "../counters-feed.ts";
import { TRAFFIC_METRICS } from "./metrics.ts";
import { TRAFFIC } from "./state.ts";

export interface RunningTraffic extends RunningFeature {
  readonly feed: TrafficFeed;
}

/** Passes traffic readings to the service map, which stays subscribed while the counters are off. */
export const trafficFeature: Feature<RunningTraffic> = {
  name: "traffic",
  async start({ config, log }) {
    const feed = new TrafficFeed((error) => log.warn("traffic listener failed", { problem: messageOf(error) }));
    const { probeAddresses } = feed;
    const addCounts: TrafficSink["addCounts"] = (edge, counts) => {
      if (config.traffic_counters === "on") feed.addCounts(edge, counts);
    };
    return {
      feed,
      state: { ...TRAFFIC.provide(() => feed), ...TRAFFIC_SINK.provide(() => ({ probeAddresses, addCounts })) },
    };
  },
  metrics: TRAFFIC_METRICS,
};
