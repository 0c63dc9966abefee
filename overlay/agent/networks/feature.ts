import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { NETWORK_RULES, type NetworkObservations } from "../../../agent/health/rules/settings.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { readQuery } from "../../../agent/http/query.ts";
import { get, ok, post, withoutQuery } from "../../../agent/http/route-builders.ts";
import { dockerFeature } from "../../../containers/docker/feature.ts";
import { networkRequest } from "../../api/networks.ts";

const EXAMPLE = '{"action": "create", "ensure", "update" or "delete", "name": "payments"}';

const findings: FeatureFindings<NetworkObservations> = {
  rules: NETWORK_RULES,
  observe: (state) => ({ networks: state.networks().observe() }),
};

/** Manages the overlay definitions, which operators change with the `network` commands or in overlay_network_file. */
export const networkFeature: Feature = {
  name: "network",
  since: "0.3.0",
  async start(context) {
    const { startNetworks } = await import("./start.ts");
    return startNetworks({
      ...context,
      source: context.get(clusterFeature).source,
      docker: context.find(dockerFeature),
    });
  },
  routes: (state) => [
    get(
      "/v1/networks",
      withoutQuery(() => state.networks().list()),
    ),
    get("/v1/networks/{name}", async ({ name, query }) => {
      readQuery(query, []);
      return ok(await state.networks().inspect(name));
    }),
    post("/v1/networks", async (body) => {
      const request = validateBody(networkRequest, body, "change a network", EXAMPLE);
      return state.networks().change(request);
    }),
  ],
  findings,
  rollback: async (context) => (await import("./rollback.ts")).listRollbackEffects(context),
};
