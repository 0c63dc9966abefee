import { removeUnused } from "../../../agent/cleanup/resource.ts";
import type { Feature } from "../../../agent/feature.ts";
import { DIRECT_METRICS } from "./metrics.ts";
import { listDirectResources } from "./resources.ts";
import { DIRECT_ROUTING } from "./state.ts";

/** Routes containers' traffic to peers without the tunnel. */
export const directFeature: Feature = {
  name: "direct-routing",
  since: "0.3.0",
  isEnabled: (config) => config.direct_routing === "on",
  isOptional: true,
  start: async (context) => new (await import("./router.ts")).DirectRouter(context),
  resources: async (host) => listDirectResources(host),
  metrics: DIRECT_METRICS,
  status: ({ state }) => ({ directRouting: DIRECT_ROUTING.read(state)?.report() }),
};

/** A killed agent leaves routes that no probe has verified since, and encryption may have been enabled meanwhile. */
export const staleDirectRoutesFeature: Feature = {
  name: "stale-direct-routes",
  since: "0.3.0",
  async start(context) {
    await context.retries.attempt("remove the direct routes", async () => {
      if (context.find(directFeature) === undefined) await removeUnused(listDirectResources(context), context.log);
    });
    return {};
  },
};
