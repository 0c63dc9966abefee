import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature, RunningFeature } from "../../agent/feature.ts";
import { dnsFeature } from "../../dns/agent/feature.ts";
import { isolationFeature } from "../../overlay/agent/isolation/feature.ts";
import { IPVS_TABLE, L4LB_TABLE } from "../dataplanes/table-names.ts";
import { UsedDataplanes } from "../used-dataplanes.ts";
import { bindingsFeature } from "./bindings/feature.ts";
import { VIP_FINDINGS } from "./findings.ts";
import { VIP_METRICS } from "./metrics.ts";
import { vipRoutes } from "./routes.ts";
import type { RunningVips } from "./start.ts";
import { buildVipStatus } from "./status.ts";

/** The layer 4 load balancer (virtual IPs). */
export const l4lbFeature: Feature<RunningFeature & Pick<RunningVips, "setLocalService">> = {
  name: "l4lb",
  since: "eb7dac5",
  isEnabled: (config) => config.l4lb !== "off",
  async start(context) {
    const dns = context.find(dnsFeature);
    const { RunningVips } = await import("./start.ts");
    const isolation = context.get(isolationFeature).services;
    const { bindings, publishProbed } = context.get(bindingsFeature);
    const vips = new RunningVips({
      ...context,
      source: context.get(clusterFeature).source,
      isolation,
      dns,
      bindings,
      publishProbed,
    });
    vips.watch(context.notifyStateChanged);
    dns?.expectNames(vips.named);
    return {
      state: { vips: () => vips },
      usesTable: (name) => vips.mayUse(name === IPVS_TABLE ? "ipvs" : "nftables"),
      reload: (config) => vips.reload(config),
      setLocalService: (service) => vips.setLocalService(service),
      stop: () => vips.stop(),
    };
  },
  // Unlike `resources`, `disable` covers only the data planes that this node has recorded as used. Pinned eBPF objects
  // are not confined to a network namespace, so an unrecorded data plane can belong to another agent on the machine.
  async disable(context) {
    if (new UsedDataplanes(context.files, context.config.state_dir).others(undefined).length === 0) return;
    (await import("./start.ts")).removeVips(context);
  },
  tables: [L4LB_TABLE, IPVS_TABLE],
  resources: async (host) => (await import("./resources.ts")).vipResources(host),
  routes: vipRoutes,
  status({ state }) {
    const vips = state.vips();
    return { vips: vips && buildVipStatus(vips) };
  },
  metrics: VIP_METRICS,
  findings: VIP_FINDINGS,
};
