import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Config } from "../../agent/config/config.ts";
import { HOST_SERVICES, NAT_USERS, REQUIRES_ENCRYPTION } from "../../agent/contracts/packet-path.ts";
import { VIP_NAME_SERVER } from "../../agent/contracts/vip-names.ts";
import type { Feature, RunningFeature } from "../../agent/feature.ts";
import { followBindings } from "../../cluster/definition/bindings.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import type { HostService } from "../../firewall/host/opening.ts";
import { contains, formatIp, formatPrefix } from "../../lib/address.ts";
import { CANARY_VIP } from "../../lib/dcos/names.ts";
import { IPVS_TABLE, L4LB_TABLE } from "../dataplanes/table-names.ts";
import type { VipReport } from "../report.ts";
import { UsedDataplanes } from "../used-dataplanes.ts";
import { VIP_FINDINGS } from "./findings.ts";
import { DATAPLANE_FOLLOWER, PUBLISH_PROBED } from "./inputs.ts";
import { VIP_METRICS } from "./metrics.ts";
import { vipRoutes } from "./routes.ts";
import { VIPS_SETTINGS } from "./settings.ts";
import type { RunningVips } from "./start.ts";
import { VIP_STATE } from "./state.ts";
import { buildVipStatus, formatVipStatus, type VipStatus } from "./status.ts";

declare module "../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** Absent if virtual IPs are disabled. */
    readonly vips?: VipStatus | undefined;
  }
}

/** The layer 4 load balancer (virtual IPs). */
export const l4lbFeature: Feature<RunningFeature & Pick<RunningVips, "setLocalService">> = {
  name: "l4lb",
  needs: [clusterFeature],
  settings: VIPS_SETTINGS,
  isEnabled: (config) => config.l4lb !== "off",
  async start(context) {
    const { state } = context;
    const { source } = context.get(clusterFeature);
    const dns = VIP_NAME_SERVER.read(state);
    const { RunningVips } = await import("./start.ts");
    const vips = new RunningVips({
      ...context,
      source,
      isolation: DATAPLANE_FOLLOWER.get(state),
      dns,
      bindings: followBindings(source.definition),
      publishProbed: PUBLISH_PROBED.get(state),
      isEncryptionRequired: () => REQUIRES_ENCRYPTION.read(state) === true,
    });
    vips.watch(context.notifyStateChanged);
    dns?.expect(vips.named);
    return {
      state: VIP_STATE.provide(() => vips),
      usesTable: (name) => vips.mayUse(name === IPVS_TABLE ? "ipvs" : "nftables"),
      stateChanged: () => vips.fence.followMode(),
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
  resources: async (host) => [
    ...(await import("./resources.ts")).vipResources(host),
    ...(await import("./fence.ts")).fenceResources(host),
  ],
  routes: vipRoutes,
  status: {
    read({ state }) {
      const vips = VIP_STATE.read(state);
      return { vips: vips && buildVipStatus(vips) };
    },
    format: ({ vips }, { now }) => (vips === undefined ? [] : formatVipStatus(vips, now)),
  },
  metrics: VIP_METRICS,
  findings: VIP_FINDINGS,
  extensions: [
    NAT_USERS.add((state) => VIP_STATE.read(state)?.current()?.dataplane.kind === "nftables"),
    HOST_SERVICES.add((state, config) => {
      if (config.l4lb === "off") return [];
      const report = VIP_STATE.read(state)?.current();
      return report?.isSettled ? listLocalVips(report, config) : undefined;
    }),
  ],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

/** Lists the virtual IPs if their packets pass the host's input chain, as they do on the way to IPVS. */
function listLocalVips(report: VipReport, config: Config): HostService[] {
  if (report.dataplane.kind !== "ipvs") return [];
  const pools = vipRanges(parseVipSettings(config));
  const literal = [...report.rows()].filter(({ service }) => !pools.some((pool) => contains(pool, service.ip)));
  return [
    ...[...pools.map(formatPrefix), CANARY_VIP].map((address) => ({ address })),
    ...literal.map(({ service: { ip, protocol, port } }) => ({ address: formatIp(ip), protocol, port })),
  ];
}
