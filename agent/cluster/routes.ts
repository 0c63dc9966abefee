import { changeDrain, listDrainEntries } from "../../api/drains.ts";
import { buildFactPage } from "../../api/facts.ts";
import { changeNode, moveStore, showStore } from "../../api/masters.ts";
import { listClusterHosts } from "../../api/nodes.ts";
import { forgetNodes } from "../../api/overlay.ts";
import { readQuery } from "../../api/query.ts";
import type { Route } from "../../api/route.ts";
import { get, ok, post, watchable, withoutQuery } from "../../api/route-builders.ts";
import { secretRoutes } from "../../api/secrets.ts";
import type { ApiState } from "../../api/state.ts";
import { buildTaskPage } from "../../api/tasks.ts";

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
    post("/v1/nodes/renumber", (body) => changeNode(state, "renumber", body)),
    get("/v1/store", async ({ query }) => {
      readQuery(query, []);
      return ok(await showStore(state));
    }),
    post("/v1/store", (body) => moveStore(state, body)),
    ...secretRoutes(state),
    watchable(
      "/v1/drains",
      withoutQuery(() => listDrainEntries(state)),
    ),
    post("/v1/drains", (body) => changeDrain(state, body)),
    watchable("/v1/tasks", ({ query }) => ok(buildTaskPage(state, query))),
    watchable("/v1/facts", ({ query }) => ok(buildFactPage(state, query))),
  ];
}
