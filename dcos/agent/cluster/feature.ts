import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { readQuery } from "../../../agent/http/query.ts";
import { get, ok, post } from "../../../agent/http/route-builders.ts";
import { migrationRequest } from "../../api/migration.ts";

const EXAMPLE = '{"publishers": "on" or "off"}';

/** The cluster-wide state of a migration from DC/OS. */
export const dcosClusterFeature: Feature = {
  name: "dcos-cluster",
  since: "0.3.0",
  async start(context) {
    const { Migration } = await import("./start.ts");
    return new Migration({ ...context, source: context.get(clusterFeature).source });
  },
  routes: (state) => [
    get("/v1/migration", async ({ query }) => {
      readQuery(query, []);
      return ok(await state.dcosCluster().status());
    }),
    post("/v1/migration", async (body) => {
      const request = validateBody(migrationRequest, body, "start or stop the publishers", EXAMPLE);
      return state.dcosCluster().change(request);
    }),
  ],
};
