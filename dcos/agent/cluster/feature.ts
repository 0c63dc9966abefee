import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { getJson, post } from "../../../agent/http/route-builders.ts";
import { dcosRoutes } from "../../api/dcos-routes.ts";
import { migrationRequest } from "../../api/migration.ts";
import { DCOS_SETTINGS } from "../settings.ts";
import { DCOS_CLUSTER_STATE } from "../state.ts";

const EXAMPLE = '{"publishers": "on" or "off"}';

/** The cluster-wide state of a migration from DC/OS. */
export const dcosClusterFeature: Feature = {
  name: "dcos-cluster",
  needs: [clusterFeature],
  settings: DCOS_SETTINGS,
  async start(context) {
    const { Migration } = await import("./start.ts");
    return new Migration({ ...context, source: context.get(clusterFeature).source });
  },
  routes: (state, metrics) => [
    ...dcosRoutes(state, metrics),
    getJson("/v1/migration", () => DCOS_CLUSTER_STATE.get(state).status()),
    post("/v1/migration", async (body) => {
      const request = validateBody(migrationRequest, body, "start or stop the publishers", EXAMPLE);
      return DCOS_CLUSTER_STATE.get(state).change(request);
    }),
  ],
};
