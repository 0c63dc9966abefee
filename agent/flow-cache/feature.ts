import { createTotals, type FlowCacheReport } from "../../flow-cache/report.ts";
import type { AppliedOverlay, Feature, FeatureContext, RunningFeature } from "../feature.ts";
import { listMarkers } from "./marker.ts";
import { FLOW_CACHE_METRICS } from "./metrics.ts";
import { listFlowCacheResources } from "./resources.ts";
import type { RunningFlowCache } from "./start.ts";

const OFF: FlowCacheReport = { state: "off", connections: 0 };

/** Forwards busy connections with eBPF. The feature always runs, so that `flow_cache` can change without a restart. */
export const flowCacheFeature: Feature = {
  name: "flow-cache",
  since: "0.3.0",
  start: startFeature,
  metrics: FLOW_CACHE_METRICS,
  resources: listFlowCacheResources,
};

async function startFeature(context: FeatureContext): Promise<RunningFeature> {
  const totals = createTotals();
  let overlay: AppliedOverlay | undefined;
  let running: RunningFlowCache | undefined;
  let isStopped = false;
  const applySetting = async (): Promise<void> => {
    if (running === undefined && context.config.flow_cache === "off" && listMarkers(context).length === 0) return;
    const { startFlowCache } = await import("./start.ts");
    if (isStopped) return;
    running ??= startFlowCache(context, totals, () => overlay);
    await running.cache.reload();
  };
  const update = () => context.retries.attempt("apply the setting flow_cache", applySetting);
  await update();
  return {
    state: { flowCache: { report: () => running?.cache.report() ?? OFF, totals } },
    reload: () => void update(),
    overlayApplied(applied) {
      overlay = applied;
      void running?.cache.reconcile();
    },
    async stop(reason) {
      isStopped = true;
      await running?.stop(reason);
    },
  };
}
