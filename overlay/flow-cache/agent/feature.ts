import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { choice } from "../../../agent/config/kinds.ts";
import type { Feature } from "../../../agent/feature.ts";
import { AGENT_INACTIVE } from "../../../agent/status/status-file.ts";
import type { Log } from "../../../lib/log.ts";
import {
  createTotals,
  type FlowCacheReport,
  type FlowCacheTraffic,
  formatFlowCacheReport,
  type NetworksReport,
} from "../report.ts";
import { listMarkers } from "./marker.ts";
import { FLOW_CACHE_METRICS } from "./metrics.ts";
import { FLOW_CACHE } from "./state.ts";

const SETTINGS = {
  flow_cache: choice(["auto", "off"], "auto", {
    doc: "Forward container traffic with eBPF once nftables has accepted it. `auto` does so if the kernel can.",
    reload: "live",
    inDcosMode: { values: ["off"], reason: "the feature needs eBPF" },
  }),
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

declare module "../../../agent/status/status-file.ts" {
  interface AgentStatus {
    readonly flowCache?: FlowCacheReport;
    readonly shortcut?: NetworksReport;
    readonly flowCacheTraffic?: Readonly<FlowCacheTraffic>;
  }
}

/** Repeats the verdicts of nftables with eBPF. */
export const flowCacheFeature: Feature = {
  name: "flow-cache",
  settings: SETTINGS,
  isEnabled: (config) => config.flow_cache !== "off",
  hasLeftovers: (context) => listMarkers(context).length > 0,
  isOptional: true,
  start: async (context) => (await import("./start.ts")).startFlowCache(context),
  // Without a marker nothing is attached, and a search would load the implementation.
  disable: async () => undefined,
  metrics: FLOW_CACHE_METRICS,
  resources: listFlowCacheResources,
  resourcesNeed: "nftables",
  status: {
    read({ state }) {
      const cache = FLOW_CACHE.read(state);
      return {
        flowCache: cache?.report() ?? { state: "off", connections: 0 },
        shortcut: cache?.reportNetworks() ?? { state: "off", networks: [], excluded: [] },
        flowCacheTraffic: (cache?.totals ?? createTotals()).traffic,
      };
    },
    withoutAgent({ flowCache, shortcut }) {
      // The programs stop within seconds unless an agent renews their deadline.
      const stopped = { state: "suspended", reason: AGENT_INACTIVE } as const;
      return {
        ...(isRunning(flowCache) && { flowCache: { ...stopped, connections: 0 } }),
        ...(isRunning(shortcut) && { shortcut: { ...stopped, networks: [], excluded: [] } }),
      };
    },
    format: ({ shortcut }) => (shortcut === undefined ? [] : [`flow cache      ${formatFlowCacheReport(shortcut)}`]),
  },
};

function isRunning(report: FlowCacheReport | NetworksReport | undefined): boolean {
  return report?.state === "active" || report?.state === "idle";
}

async function listFlowCacheResources(host: Host, log: Log): Promise<ManagedResource[]> {
  const { hasFilters, removeFilters } = await import("./start.ts");
  return [
    ...(hasFilters(host)
      ? [{ what: "traffic filters of the flow cache", remove: () => removeFilters(host, log) }]
      : []),
    ...listMarkers(host).map((path) => ({
      what: `file ${path}`,
      remove: () => void host.files.remove(path),
    })),
  ];
}
