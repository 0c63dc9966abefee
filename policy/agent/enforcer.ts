import { hasTable } from "../../agent/cleanup/feature-tables.ts";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import type { Enforcement } from "../../facts/kinds/node.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { PolicyReconciler } from "./reconciler.ts";
import type { PolicySource } from "./source.ts";
import type { SharedWorkloads } from "./workloads.ts";

/** Runs a reconciler while a policy or the policy table exists. Otherwise the enforcer has no timers and no index. */
export function startEnforcer(
  context: FeatureContext,
  policies: PolicySource,
  workloads: SharedWorkloads,
  report: (enforcement: Enforcement) => void,
): RunningFeature {
  let reconciler: PolicyReconciler | undefined;
  const onRemoved = (): void => {
    void reconciler?.stop();
    reconciler = undefined;
  };
  const start = () => new PolicyReconciler({ context, policies, workloads, report, onRemoved });
  const update = (): void => {
    if (policies.current().policies.length > 0) reconciler ??= start();
    reconciler?.request();
  };
  if (hasTable(context, POLICY_TABLE)) reconciler = start();
  const unsubscribe = policies.subscribe(update);
  update();
  return {
    usesTable: () => reconciler !== undefined,
    reload: () => reconciler?.request(),
    overlayApplied: () => reconciler?.overlayApplied(),
    stateChanged: () => reconciler?.followCluster(),
    async stop() {
      unsubscribe();
      workloads.stop();
      await reconciler?.stop();
    },
  };
}
