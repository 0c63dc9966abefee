import { removeUnused } from "../../host/cleanup/resource.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { TrafficFeed } from "../../traffic/counters-feed.ts";
import type { Edge, TrafficSource } from "../../traffic/edge.ts";
import { TRAFFIC_TABLE } from "../../traffic/table.ts";
import type { AppliedOverlay, Feature, FeatureContext, RunningFeature } from "../feature.ts";
import { TRAFFIC_METRICS } from "./metrics.ts";
import { listTrafficResources } from "./resources.ts";
import type { TrafficCounting } from "./start.ts";

export interface RunningTraffic extends RunningFeature {
  readonly source: TrafficSource;
  /** Hides another feature's own traffic, such as probes, from all listeners. */
  exclude(isExcluded: (edge: Edge) => boolean): Cancel;
  readonly subscribeSamples: TrafficFeed["subscribeSamples"];
  /** Counts bytes that bypassed netfilter, if the setting asks for bytes. */
  readonly addBytes: TrafficFeed["addBytes"];
  /** Reads the counters now for the listeners of `subscribeSamples`, unless there are many. Never rejects. */
  sample(): Promise<void>;
}

/** The kernel's traffic counters. The feature always runs, so that `traffic_counters` can change without a restart. */
export const trafficFeature: Feature<RunningTraffic> = {
  name: "traffic",
  since: "0.3.0",
  start: startTraffic,
  metrics: TRAFFIC_METRICS,
  tables: [TRAFFIC_TABLE],
  resources: async (host) => listTrafficResources(host),
};

async function startTraffic(context: FeatureContext): Promise<RunningTraffic> {
  const { config, log, retries } = context;
  const feed = new TrafficFeed((error) => log.warn("traffic listener failed", { problem: messageOf(error) }));
  let counting: TrafficCounting | undefined;
  let overlay: AppliedOverlay | undefined;
  let isStopped = false;
  const applySetting = async (): Promise<void> => {
    if (config.traffic_counters !== "off" && !isStopped) {
      const { TrafficCounting } = await import("./start.ts");
      counting ??= new TrafficCounting(context, feed, () => overlay);
      return;
    }
    const stopping = counting;
    counting = undefined;
    await stopping?.stop();
    if (!isStopped) await removeUnused(listTrafficResources(context), log);
  };
  // Changes run in sequence, so that a removal cannot overtake a reading or a later installation.
  let last = Promise.resolve();
  const enqueue = (): Promise<void> => {
    last = last.then(applySetting, applySetting);
    return last;
  };
  const update = () => retries.attempt("apply the setting traffic_counters", enqueue);
  await update();
  return {
    source: feed,
    exclude: (isExcluded) => feed.exclude(isExcluded),
    subscribeSamples: (listener) => feed.subscribeSamples(listener),
    addBytes(edge, sentBytes, receivedBytes) {
      if (config.traffic_counters === "on") feed.addBytes(edge, sentBytes, receivedBytes);
    },
    sample: async () => counting?.sample(),
    state: { trafficCounters: () => feed.report() },
    usesTable: () => config.traffic_counters !== "off",
    reload: () => void update(),
    overlayApplied(applied) {
      const isFirst = overlay === undefined;
      overlay = applied;
      if (isFirst) counting?.reconcile();
    },
    stop() {
      isStopped = true;
      return enqueue();
    },
  };
}
