import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { DENIAL_LISTENERS } from "../../../policy/api/policies.ts";
import { CLIENT_RULES, type ClientObservations } from "../../rules/clients.ts";
import { SERVICE_MAP_STATE } from "../api/service-map.ts";
import { trafficFeature } from "./feature.ts";
import { trafficRoutes } from "./routes.ts";

const findings: FeatureFindings<ClientObservations> = {
  rules: CLIENT_RULES,
  observe: (state) => SERVICE_MAP_STATE.read(state)?.observeClients() ?? {},
};

/** The last hour of traffic between services. It exists only in memory. */
export const serviceMapFeature: Feature = {
  name: "service-map",
  needs: [clusterFeature, trafficFeature],
  routes: trafficRoutes,
  findings,
  async start(context) {
    const { ServiceMap } = await import("./service-map.ts");
    return new ServiceMap(context, context.get(clusterFeature).source, context.get(trafficFeature).feed);
  },
  extensions: [DENIAL_LISTENERS.add((state, denial) => SERVICE_MAP_STATE.read(state)?.recordDenial(denial))],
};
