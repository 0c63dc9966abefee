import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { choice } from "../../../agent/config/kinds.ts";
import type { Feature } from "../../../agent/feature.ts";
import { checkpointPaths } from "../counters-file.ts";
import { TRAFFIC_TABLE } from "../table.ts";
import { trafficFeature } from "./feature.ts";

const SETTINGS = {
  traffic_counters: choice(["on", "connections", "off"], "on", {
    doc: "Count connections and bytes in the kernel for the service map. `connections` omits bytes, which costs less throughput.",
    reload: "live",
    inDcosMode: { values: ["off"], reason: "the feature needs nftables" },
  }),
  traffic_host_clients: choice(["auto", "all"], "auto", {
    doc:
      "With `auto`, count only the connections of host processes to virtual IPs, unless the processes can be a " +
      "load balancer or a host-mode task. `all` counts every connection.",
    reload: "live",
  }),
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

/** The kernel's traffic counters. */
export const trafficCountersFeature: Feature = {
  name: "traffic-counters",
  needs: [clusterFeature, trafficFeature],
  settings: SETTINGS,
  isEnabled: (config) => config.traffic_counters !== "off",
  isOptional: true,
  async start(context) {
    const { TrafficCounting } = await import("./start.ts");
    const { view } = context.get(clusterFeature).source.facts;
    return new TrafficCounting({ ...context, view }, context.get(trafficFeature).feed);
  },
  tables: [TRAFFIC_TABLE, `bridge ${TRAFFIC_TABLE}`],
  resources: async (host) => listTrafficResources(host),
};

function listTrafficResources({ config, kernel, files }: Host): ManagedResource[] {
  const paths = checkpointPaths(config.run_dir).filter((path) => files.stat(path) !== undefined);
  return [
    ...listTable({ config, kernel }, TRAFFIC_TABLE),
    ...listTable({ config, kernel }, TRAFFIC_TABLE, {}, "bridge"),
    ...paths.map((path) => ({ what: `file ${path}`, remove: () => void files.remove(path) })),
  ];
}
