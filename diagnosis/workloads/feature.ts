import type { Feature } from "../../agent/feature.ts";
import { withPrivateLabels } from "../../agent/http/private-labels.ts";
import { get, ok } from "../../agent/http/route-builders.ts";

/** Combines the state of the other features for one workload. It keeps no state and does no recurring work. */
export const inspectFeature: Feature = {
  name: "inspect",
  start: async () => ({}),
  routes: (state) => [
    get(
      "/v1/workloads/inspect",
      withPrivateLabels(async ({ query }) => ok((await import("./inspect.ts")).inspectService(state, query))),
    ),
  ],
  commands: () => require("./commands.ts") as typeof import("./commands.ts"),
};
