import { buildFactPage } from "../http/facts.ts";
import { forgetNodes } from "../http/forget.ts";
import { changeNode, moveStore, renumberNode, showStore } from "../http/masters.ts";
import { listClusterHosts } from "../http/nodes.ts";
import { withPrivateLabels } from "../http/private-labels.ts";
import { restrictPools } from "../http/private-pools.ts";
import { readQuery } from "../http/query.ts";
import type { Route } from "../http/route.ts";
import { get, getJson, ok, post, watchable } from "../http/route-builders.ts";
import { secretRoutes } from "../http/secrets.ts";
import type { ApiState } from "../http/state.ts";
import { buildTaskPage } from "../http/tasks.ts";
import { buildServicePage, buildWorkloadPage } from "../http/workloads.ts";

export function clusterRoutes(state: ApiState): Route[] {
  return [
    watchable("/v1/nodes", async ({ query }) => {
      // In DC/OS, the `force` parameter polls the nodes again. dcos-net accepts the parameter but does not need to
      // poll, because nodes push their changes.
      readQuery(query, ["force"]);
      return ok(await listClusterHosts(state));
    }),
    post("/v1/nodes/forget", (body) => forgetNodes(state, body)),
    post("/v1/nodes/promote", (body) => changeNode(state, "promote", body)),
    post("/v1/nodes/demote", (body) => changeNode(state, "demote", body)),
    post("/v1/nodes/renumber", (body) => renumberNode(state, body)),
    getJson("/v1/store", () => showStore(state)),
    post("/v1/store", (body) => moveStore(state, body)),
    ...secretRoutes(state),
    watchable(
      "/v1/tasks",
      withPrivateLabels(({ query }) => ok(buildTaskPage(state, query))),
    ),
    get(
      "/v1/workloads",
      withPrivateLabels(({ query }) => ok(buildWorkloadPage(state, query))),
    ),
    get(
      "/v1/workloads/find",
      withPrivateLabels(({ query }) => ok(buildServicePage(state, query, (found) => found))),
    ),
    watchable(
      "/v1/facts",
      withPrivateLabels(({ query, caller }) => ok(buildFactPage({ ...state, ...restrictPools(state, caller) }, query))),
    ),
  ];
}
