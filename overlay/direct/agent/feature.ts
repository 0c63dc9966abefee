import { removeUnused } from "../../../agent/cleanup/resource.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { choice } from "../../../agent/config/kinds.ts";
import type { Feature } from "../../../agent/feature.ts";
import { AGENT_INACTIVE } from "../../../agent/status/status-file.ts";
import { encryptionFeature } from "../../encryption/agent/feature.ts";
import { type DirectReport, formatDirectReport, reportUnprobed } from "../report.ts";
import { DIRECT_METRICS } from "./metrics.ts";
import { listDirectResources } from "./resources.ts";
import { DIRECT_ROUTING } from "./state.ts";

const SETTINGS = {
  direct_routing: choice(["on", "off"], "off", {
    doc: "Route open networks without VXLAN to peers on the same segment that have this setting, while probes succeed.",
    scope: "cluster-default",
  }),
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

declare module "../../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** Absent while direct routing is off. */
    readonly directRouting?: DirectReport | undefined;
  }
}

/** Routes containers' traffic to peers without the tunnel. */
export const directFeature: Feature = {
  name: "direct-routing",
  needs: [clusterFeature, encryptionFeature],
  settings: SETTINGS,
  isEnabled: (config) => config.direct_routing === "on",
  isOptional: true,
  start: async (context) => new (await import("./router.ts")).DirectRouter(context),
  resources: async (host) => listDirectResources(host),
  metrics: DIRECT_METRICS,
  status: {
    read: ({ state }) => ({ directRouting: DIRECT_ROUTING.read(state)?.report() }),
    withoutAgent: ({ directRouting }) => ({
      directRouting: directRouting && reportUnprobed(directRouting, AGENT_INACTIVE),
    }),
    format: ({ directRouting }) => formatDirectReport(directRouting),
  },
};

/** A killed agent leaves routes that no probe has verified since, and encryption may have been enabled meanwhile. */
export const staleDirectRoutesFeature: Feature = {
  name: "stale-direct-routes",
  async start(context) {
    await context.retries.attempt("remove the direct routes", async () => {
      if (context.find(directFeature) === undefined) await removeUnused(listDirectResources(context), context.log);
    });
    return {};
  },
};
