import { removeUnused } from "../../host/cleanup/resource.ts";
import type { AppliedOverlay, Feature, FeatureContext, RunningFeature } from "../feature.ts";
import { trafficFeature } from "../traffic/feature.ts";
import { DIRECT_METRICS } from "./metrics.ts";
import { listDirectResources } from "./resources.ts";
import type { DirectRouter } from "./router.ts";

/** Routes containers' traffic to peers without the tunnel. The setting is live, so the feature itself always runs. */
export const directFeature: Feature = {
  name: "direct-routing",
  since: "0.3.0",
  start: startSwitch,
  resources: async (host) => listDirectResources(host),
  metrics: DIRECT_METRICS,
};

async function startSwitch(context: FeatureContext): Promise<RunningFeature> {
  const { config, retries, log } = context;
  let router: DirectRouter | undefined;
  let overlay: AppliedOverlay | undefined;
  /** Includes earlier addresses, whose traffic is still in the counters. */
  let probeAddresses: Set<string> | undefined;
  const removeRoutes = () =>
    retries.attempt("remove the direct routes", async () => {
      if (router === undefined) await removeUnused(listDirectResources(context), log);
    });
  const stop = async () => {
    const stopping = router;
    if (stopping === undefined) return;
    router = undefined;
    try {
      stopping.stop();
    } finally {
      await removeRoutes();
    }
  };
  const follow = () =>
    void retries.attempt("turn direct routing on or off", async () => {
      if (config.direct_routing === "off") return stop();
      if (router !== undefined) return;
      if (probeAddresses === undefined) {
        probeAddresses = new Set();
        context.get(trafficFeature).exclude(({ client }) => probeAddresses?.has(client) === true);
      }
      const { DirectRouter } = require("./router.ts") as typeof import("./router.ts");
      router = new DirectRouter(context, probeAddresses);
      if (overlay !== undefined) router.overlayApplied(overlay);
    });
  // A killed agent leaves routes that no probe has verified since, and encryption may have been enabled meanwhile.
  await removeRoutes();
  let isReady = false;
  return {
    state: {
      directRouting: { report: () => router?.report(), isProbe: (address) => probeAddresses?.has(address) === true },
    },
    ready() {
      isReady = true;
      follow();
    },
    reload: () => void (isReady && follow()),
    stateChanged: () => router?.stateChanged(),
    overlayApplied(applied) {
      overlay = applied;
      router?.overlayApplied(applied);
    },
    stop,
  };
}
