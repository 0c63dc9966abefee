import { TrafficFeed } from "../../traffic/counters-feed.ts";
import type { TrafficSource } from "../../traffic/edge.ts";
import type { Feature, RunningFeature } from "../feature.ts";

export interface RunningTraffic extends RunningFeature {
  readonly source: TrafficSource;
}

/** The kernel's traffic counters. The feature always runs, so that `traffic_counters` can change without a restart. */
export const trafficFeature: Feature<RunningTraffic> = {
  name: "traffic",
  async start({ log }) {
    const source = new TrafficFeed((error) => log.warn("a traffic listener failed", { error: String(error) }));
    return { source, stop() {} };
  },
};
