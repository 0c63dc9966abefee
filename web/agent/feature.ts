import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature } from "../../agent/feature.ts";
import { diagnosisFeature } from "../../diagnosis/agent/feature.ts";
import { pageRoutes } from "../api/routes.ts";
import { releaseWorkloadIndex } from "../api/workload-index.ts";
import { HISTORY_STATE } from "./history.ts";
import { HistoryFile } from "./history-file.ts";
import { QUERY_CACHE, QueryCache } from "./query-cache.ts";
import { RunningHistory } from "./recorder.ts";

/** The web UI, and its history of recent changes. */
export const webFeature: Feature = {
  name: "web",
  needs: [clusterFeature, diagnosisFeature],
  async start({ get, state, files, config, log, clock }) {
    const file = new HistoryFile(files, config.run_dir, log);
    const changes = new RunningHistory(
      clock,
      get(clusterFeature).source,
      state,
      get(diagnosisFeature).latestFindings,
      file,
    );
    const queries = new QueryCache(clock);
    return {
      state: { ...HISTORY_STATE.provide(() => changes.history), ...QUERY_CACHE.provide(() => queries) },
      stop: () => changes.stop(),
    };
  },
  routes: (state) => pageRoutes(state).map((route) => ({ ...route, isUnlisted: route.path !== "/ui/" })),
  releaseCaches: releaseWorkloadIndex,
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};
