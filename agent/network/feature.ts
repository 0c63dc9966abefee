import { validateBody } from "../../api/body.ts";
import { networkRequest } from "../../api/networks.ts";
import { readQuery } from "../../api/query.ts";
import { get, ok, post, withoutQuery } from "../../api/route-builders.ts";
import { NETWORK_RULES, type NetworkObservations } from "../../diagnosis/rules/settings.ts";
import { clusterFeature } from "../cluster/feature.ts";
import { dockerFeature } from "../docker/feature.ts";
import type { Feature, FeatureFindings } from "../feature.ts";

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
