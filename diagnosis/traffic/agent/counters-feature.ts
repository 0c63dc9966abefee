import type { Feature } from "../../../agent/feature.ts";
import { TRAFFIC_TABLE } from "../table.ts";
import { trafficFeature } from "./feature.ts";
import { listTrafficResources } from "./resources.ts";
import type { TrafficCounting } from "./start.ts";

/** The kernel's traffic counters. */
export const trafficCountersFeature: Feature<TrafficCounting> = {
  name: "traffic-counters",
  since: "0.3.0",
  isEnabled: (config) => config.traffic_counters !== "off",
  isOptional: true,
  start: async (context) => new (await import("./start.ts")).TrafficCounting(context, context.get(trafficFeature).feed),
  tables: [TRAFFIC_TABLE],
  resources: async (host) => listTrafficResources(host),
};
