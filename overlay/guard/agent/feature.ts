import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { choice, subnetList } from "../../../agent/config/kinds.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { TUNNEL_TABLE } from "../tunnel-filter.ts";
import { DROPPED_SOURCES_STATE, TUNNEL_FILTER_RULES, type TunnelFilterObservations } from "./rules.ts";
import type { RunningGuard } from "./start.ts";

const SETTINGS = {
  vxlan_filter: choice(["auto", "on", "off"], "auto", {
    doc:
      "Accept VXLAN only from members. `auto` filters if a network is isolated or all members announce their " +
      "addresses.",
    scope: "cluster-default",
  }),
  vxlan_extra_sources: subnetList({
    doc: "Subnets from which VXLAN is accepted in addition to the members' addresses.",
    scope: "cluster-default",
  }),
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

const FINDINGS: FeatureFindings<TunnelFilterObservations> = {
  rules: TUNNEL_FILTER_RULES,
  observe: (state) => ({ droppedTunnelSources: DROPPED_SOURCES_STATE.read(state) }),
};

/**
 * Makes source addresses trustworthy: binds containers' addresses to their bridge ports, and accepts VXLAN only from
 * members. To make a request before the overlay's first pass, start between this feature and the overlay.
 */
export const guardFeature: Feature<RunningGuard> = {
  name: "guard",
  needs: [clusterFeature],
  settings: SETTINGS,
  start: async (context) =>
    new (await import("./start.ts")).RunningGuard({ ...context, source: context.get(clusterFeature).source }),
  tables: [TUNNEL_TABLE],
  resources: async (host) => listTable(host, TUNNEL_TABLE, { isProtection: true }),
  findings: FINDINGS,
};
