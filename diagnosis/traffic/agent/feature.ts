import type { Feature, RunningFeature } from "../../../agent/feature.ts";
import { messageOf } from "../../../lib/error.ts";
import { TrafficFeed } from "../counters-feed.ts";
import { TRAFFIC_METRICS } from "./metrics.ts";
import { TRAFFIC } from "./state.ts";

export interface RunningTraffic extends RunningFeature {
  readonly feed: TrafficFeed;
  /** Clients that the feed hides. An address stays after its probes end, because its traffic is still counted. */
  readonly probeAddresses: Set<string>;
  /** Counts bytes that bypassed netfilter, if the setting asks for bytes. */
  readonly addBytes: TrafficFeed["addBytes"];
}

/** Passes traffic readings to their listeners, which stay subscribed while the counters are off. */
export const trafficFeature: Feature<RunningTraffic> = {
  name: "traffic",
  since: "0.3.0",
  async start({ config, log }) {
    const feed = new TrafficFeed((error) => log.warn("traffic listener failed", { problem: messageOf(error) }));
    const probeAddresses = new Set<string>();
    feed.exclude(({ client }) => probeAddresses.has(client));
    return {
      feed,
      probeAddresses,
      addBytes(edge, sentBytes, receivedBytes) {
        if (config.traffic_counters === "on") feed.addBytes(edge, sentBytes, receivedBytes);
      },
      state: TRAFFIC.provide(feed),
    };
  },
  metrics: TRAFFIC_METRICS,
};
