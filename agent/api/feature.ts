import type { Feature } from "../feature.ts";
import { type Api, startApi } from "../http/server.ts";
import { buildAccessPolicy } from "./access.ts";
import { PROCESS_METRICS } from "./metrics.ts";

/** The HTTP server for the web UI and for the routes and metrics of all features. */
export const apiFeature: Feature = {
  name: "api",
  isEnabled: (config) => config.api_address !== "",
  checks: async (context) => [() => buildAccessPolicy(context)],
  async start(context) {
    const { config, state, features, retries, clock, log } = context;
    const { api_address: address, api_port: port } = config;
    const access = buildAccessPolicy(context);
    let api: Api | undefined;
    await retries.attempt("open the HTTP API", async () => {
      api = await startApi({
        state,
        extensions: features,
        address,
        port,
        access,
        clock,
        log,
      });
    });
    return {
      // Update the policy object in place, because the server reads it again for each request.
      reload: () => void Object.assign(access, buildAccessPolicy(context)),
      stop: () => api?.stop(),
    };
  },
  metrics: PROCESS_METRICS,
};
