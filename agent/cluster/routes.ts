import { changeDrain, listDrainEntries } from "../../api/drains.ts";
import { buildFactPage } from "../../api/facts.ts";
import { listNodeEntries } from "../../api/nodes.ts";
import { forgetNodes } from "../../api/overlay.ts";
import { readQuery } from "../../api/query.ts";
import type { Route } from "../../api/route.ts";
import { ok, post, watchable, withoutQuery } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";
import { buildTaskPage } from "../../api/tasks.ts";

export function clusterRoutes(state: ApiState): Route[] {
  return [
    watchable("/v1/nodes", ({ query }) => {
      // In DC/OS, `force` polls the nodes again. It has no effect here, because nodes push their changes.
      readQuery(query, ["force"]);
      return ok(listNodeEntries(state));
    }),
    post("/v1/nodes/forget", (body) => forgetNodes(state, body)),
    watchable(
      "/v1/drains",
      withoutQuery(() => listDrainEntries(state)),
    ),
    post("/v1/drains", (body) => changeDrain(state, body)),
    watchable("/v1/tasks", ({ query }) => ok(buildTaskPage(state, query))),
    watchable("/v1/facts", ({ query }) => ok(buildFactPage(state, query))),
  ];
}
