import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import { ISOLATION_TABLE } from "../../overlay/filter-commands.ts";
import { clusterFeature } from "../cluster/feature.ts";
import type { Feature } from "../feature.ts";
import { guardFeature } from "../guard/feature.ts";
import { isolationFeature } from "../isolation/feature.ts";
import { wireguardFeature } from "../wireguard/feature.ts";
import { releasePreviousCniDirs } from "./cni-dir.ts";
import { LEADER_METRICS, OVERLAY_METRICS } from "./metrics.ts";
import { overlayRoutes } from "./routes.ts";
import { RunningOverlay } from "./start.ts";

/** The tunnel, bridges, routes and CNI configuration files. */
export const overlayFeature: Feature<RunningOverlay> = {
  name: "overlay",
  since: "eb7dac5",
  async start(context) {
    const { config, files, retries } = context;
    if (!isDcosMode(config)) {
      await retries.attempt("clean up the previous cni_dir", () => releasePreviousCniDirs(config, files));
    }
    const serviceSets = context.get(isolationFeature).services.sets;
    const guard = context.get(guardFeature);
    return new RunningOverlay({
      ...context,
      serviceSets,
      wireguard: context.find(wireguardFeature),
      source: context.get(clusterFeature).source,
      guards: () => guard.requests(),
      beforePass: () => guard.beforeOverlayPass(),
      upstreams: () => context.state.dns()?.upstreams() ?? [],
    });
  },
  tables: [ISOLATION_TABLE],
  resources: async (host) => (await import("./resources.ts")).overlayResources(host),
  routes: overlayRoutes,
  metrics: [...OVERLAY_METRICS, ...LEADER_METRICS],
};
