import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { getJson, post } from "../../../agent/http/route-builders.ts";
import { networkRequest } from "../../api/networks.ts";
import { CONTAINER_ENGINE } from "../inputs.ts";
import { NETWORKS_STATE } from "../state.ts";
import { NETWORK_RULES, type NetworkObservations } from "./rules.ts";

const EXAMPLE = '{"action": "create", "ensure", "update" or "delete", "name": "payments"}';

const findings: FeatureFindings<NetworkObservations> = {
  rules: NETWORK_RULES,
  observe: (state) => ({ networks: NETWORKS_STATE.get(state).observe() }),
};

/** Manages the overlay definitions, which operators change with the `network` commands or in overlay_network_file. */
export const networkFeature: Feature = {
  name: "network",
  needs: [clusterFeature],
  async start(context) {
    const { startNetworks } = await import("./start.ts");
    return startNetworks({
      ...context,
      source: context.get(clusterFeature).source,
      docker: CONTAINER_ENGINE.read(context.state),
    });
  },
  routes: (state) => [
    getJson("/v1/networks", () => NETWORKS_STATE.get(state).list()),
    getJson("/v1/networks/{name}", (name) => NETWORKS_STATE.get(state).inspect(name)),
    post("/v1/networks", async (body) => {
      const request = validateBody(networkRequest, body, "change a network", EXAMPLE);
      return NETWORKS_STATE.get(state).change(request);
    }),
  ],
  findings,
};
