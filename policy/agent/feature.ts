import { listTable } from "../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { clusterFeature } from "../../agent/cluster/feature.ts";
import { isDcosMode } from "../../agent/config/dcos-mode.ts";
import type { Feature, FeatureContext, FeatureFindings, RunningFeature } from "../../agent/feature.ts";
import { policyKind } from "../../cluster/definition/kinds/policy.ts";
import { NetError } from "../../lib/error.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { AUDIT_METRICS } from "./audit/metrics.ts";
import { auditRoutes } from "./audit/routes.ts";
import { POLICY_METRICS } from "./metrics.ts";
import { policyRoutes } from "./routes.ts";
import { POLICY_RULES, type PolicyObservations } from "./rules/policy.ts";
import { POLICY_LABEL_RULES, type PolicyLabelObservations } from "./rules/policy-labels.ts";
import type { RunningPolicies } from "./start.ts";

interface PolicyLoader extends RunningFeature {
  /** Rejects with a NetError `unsupported` in a static cluster. */
  load(): Promise<RunningPolicies>;
}

const findings: FeatureFindings<PolicyObservations & PolicyLabelObservations> = {
  rules: [...POLICY_RULES, ...POLICY_LABEL_RULES],
  observe: (state) => ({ policy: state.policy().observe(), truncatedLabels: state.policy().observeAudit()?.truncated }),
};

/** Network policies. The implementation is loaded when the cluster stores its first policy, or for a command. */
export const policyFeature: Feature<PolicyLoader> = {
  name: "policy",
  since: "0.3.0",
  start: startOnDemand,
  routes: (state) => [...policyRoutes(state), ...auditRoutes(state)],
  metrics: [...POLICY_METRICS, ...AUDIT_METRICS],
  tables: [POLICY_TABLE],
  resources: async (host) => listResources(host),
  findings,
  rollback: async (context) => (await import("./rollback.ts")).listRollbackEffects(context),
  handOver: async (context) => (await import("./rollback.ts")).listHandOverEffects(context),
};

async function startOnDemand(context: FeatureContext): Promise<PolicyLoader> {
  const { source } = context.get(clusterFeature);
  const { definition } = source;
  let running: RunningPolicies | undefined;
  let isStopped = false;
  let isUpdating = false;
  const load = async (): Promise<RunningPolicies> => {
    if (context.isStatic) throw staticClusterError();
    const { RunningPolicies } = await import("./start.ts");
    if (isStopped) throw new NetError("unavailable", { tried: "load the policies", said: "the agent is stopping" });
    running ??= new RunningPolicies(context, source);
    return running;
  };
  const update = () =>
    context.retries.attempt("load the network policies", async () => {
      isUpdating = true;
      (await load()).update();
      isUpdating = false;
    });
  const cancel = definition.subscribe(policyKind, () => void update());
  // Stored policies must be known before the overlay and the CNI plugins start.
  const canEnforce = !context.isStatic && !isDcosMode(context.config);
  const leftovers = listResources(context);
  const hasRecords = !context.isStatic && definition.records().some(({ kind }) => kind === policyKind.name);
  if (hasRecords || (canEnforce && leftovers.length > 0)) await update();
  if (!canEnforce) for (const { what, remove } of leftovers) await context.retries.attempt(`remove ${what}`, remove);
  return {
    load,
    state: {
      policy: () => ({ observe: () => running?.observe(), observeAudit: () => running?.audit.observe(), load }),
    },
    // The rules of the previous run must stay if the policies cannot be loaded.
    usesTable: (name) => isUpdating || running?.usesTable(name) === true,
    reload: (config) => running?.reload(config),
    overlayApplied: (overlay) => running?.overlayApplied(overlay),
    stateChanged: () => running?.stateChanged(),
    stop(reason) {
      isStopped = true;
      cancel();
      return running?.stop(reason);
    },
  };
}

function listResources(host: Host): ManagedResource[] {
  return listTable(host, POLICY_TABLE, { since: "0.3.0", isProtection: true });
}

function staticClusterError(): NetError {
  return new NetError("unsupported", {
    tried: "use network policies",
    said: "the nodes of a static cluster share neither policies nor tasks",
    remedy: "create the cluster with `dcos-net init` and `dcos-net join`, or use isolated overlays",
  });
}
