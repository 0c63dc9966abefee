import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature } from "../../agent/feature.ts";
import { SETTING_CHECKS } from "../../agent/settings/checks.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import { MIN_MTU } from "../../cluster/networks/mtu.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { wireguardFeature } from "../encryption/agent/wireguard/feature.ts";
import { ISOLATION_TABLE } from "../filter-commands.ts";
import { guardFeature } from "../guard/agent/feature.ts";
import { releasePreviousCniDirs } from "./cni-dir.ts";
import { SERVICE_SETS_STATE } from "./inputs.ts";
import { LEADER_METRICS, OVERLAY_METRICS } from "./metrics.ts";
import { overlayRoutes } from "./routes.ts";
import { OVERLAY_SETTINGS } from "./settings.ts";
import type { RunningOverlay } from "./start.ts";
import { RECONCILIATION_STATUS } from "./status.ts";
import { transitFeature } from "./transit/feature.ts";

declare module "../../agent/feature.ts" {
  interface Announcements {
    /** Follows each successful reconciliation pass. */
    overlayApplied: AppliedOverlay;
  }
}

/** The tunnel, bridges, routes and CNI configuration files. */
export const overlayFeature: Feature<RunningOverlay> = {
  name: "overlay",
  needs: [guardFeature, clusterFeature],
  settings: OVERLAY_SETTINGS,
  checks: async ({ config: { overlay_mtu: mtu }, log }) => [
    // An error would stop the agent of a host whose stored settings have such a value.
    () => mtu > 0 && mtu < MIN_MTU && log.warn("odd settings", { problem: `overlay_mtu: ${mtu} is below ${MIN_MTU}` }),
  ],
  async start(context) {
    const { config, files, retries } = context;
    if (profileOf(config).containers) {
      await retries.attempt("clean up the previous cni_dir", () => releasePreviousCniDirs(config, files));
    }
    const serviceSets = SERVICE_SETS_STATE.get(context.state);
    const guard = context.get(guardFeature);
    const transit = context.find(transitFeature);
    const awaitsDocker = await (await import("./docker-boot.ts")).shouldAwaitDocker(context);
    return new (await import("./start.ts")).RunningOverlay({
      ...context,
      serviceSets,
      awaitsDocker,
      enableForwarding: transit && ((family) => transit.enableForwarding(family)),
      wireguard: () => context.find(wireguardFeature),
      source: context.get(clusterFeature).source,
      guards: () => guard.requests(),
      beforePass: () => guard.beforeOverlayPass(),
    });
  },
  tables: [ISOLATION_TABLE],
  resources: async (host) => (await import("./resources.ts")).overlayResources(host),
  status: { read: ({ state }) => RECONCILIATION_STATUS.get(state) },
  routes: overlayRoutes,
  metrics: [...OVERLAY_METRICS, ...LEADER_METRICS],
  extensions: [SETTING_CHECKS.add(() => import("./setting-checks.ts"))],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};
