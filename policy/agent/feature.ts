import { hasTable, listTable } from "../../agent/cleanup/feature-tables.ts";
import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { MesosContainerObservations } from "../../agent/contracts/containers.ts";
import { RESTRICTS_INGRESS } from "../../agent/contracts/packet-path.ts";
import { REFUSALS } from "../../agent/contracts/refusals.ts";
import { SELECTED_SERVICES } from "../../agent/contracts/selected-services.ts";
import type { Feature, FeatureFindings } from "../../agent/feature.ts";
import { policyKind } from "../../cluster/definition/kinds/policy.ts";
import { NetError } from "../../lib/error.ts";
import { guardFeature } from "../../overlay/guard/agent/feature.ts";
import { POLICY_STATE, type PolicyState } from "../api/policies.ts";
import type { Policy } from "../model.ts";
import { listSelectedServices } from "../service-selector.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { AUDIT_METRICS } from "./audit/metrics.ts";
import { auditRoutes } from "./audit/routes.ts";
import { POLICY_METRICS } from "./metrics.ts";
import { policyRoutes } from "./routes.ts";
import { POLICY_RULES, type PolicyObservations } from "./rules/policy.ts";
import { POLICY_LABEL_RULES, type PolicyLabelObservations } from "./rules/policy-labels.ts";
import type { RunningPolicies } from "./start.ts";

const findings: FeatureFindings<PolicyObservations & PolicyLabelObservations & MesosContainerObservations> = {
  rules: [...POLICY_RULES, ...POLICY_LABEL_RULES],
  observe(state) {
    const policy = POLICY_STATE.get(state);
    const { truncated, deniedExecutors, executorPolicies } = policy.observeAudit() ?? {};
    return { policy: policy.observe(), truncatedLabels: truncated, deniedExecutors, executorPolicies };
  },
};

/** The commands, routes and reports of network policy. */
export const policyFeature: Feature = {
  name: "policy",
  needs: [clusterFeature],
  async start(context) {
    const { get, find, demand, isStatic } = context;
    const { source } = get(clusterFeature);
    const policies = (): readonly Policy[] => find(policyEngineFeature)?.current().policies ?? [];
    const policy: PolicyState = {
      observe: () => find(policyEngineFeature)?.observe(),
      observeAudit: () => find(policyEngineFeature)?.audit.observe(),
      policies,
      load: () => (isStatic ? Promise.reject(staticClusterError()) : demand(policyEngineFeature)),
    };
    // The lifecycle reports and retries a failed start.
    context.own(source.definition.subscribe(policyKind, () => void policy.load().catch(() => {})));
    const restrictsIngress = (address: string): boolean =>
      find(policyEngineFeature)?.restrictsIngress(address) === true;
    const state = {
      ...POLICY_STATE.provide(() => policy),
      ...SELECTED_SERVICES.provide(() => listSelectedServices(policies())),
      ...RESTRICTS_INGRESS.provide(() => restrictsIngress),
      ...REFUSALS.provide(() => find(policyEngineFeature)?.audit.refusals()),
    };
    return { state };
  },
  routes: (state) => [...policyRoutes(state), ...auditRoutes(state)],
  metrics: [...POLICY_METRICS, ...AUDIT_METRICS],
  findings,
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

/** Evaluates and enforces policies. A cluster without policies needs it only for a command. */
export const policyEngineFeature: Feature<RunningPolicies> = {
  name: "policy-engine",
  needs: [clusterFeature, guardFeature, policyFeature],
  isEnabled: () => false,
  isOptional: true,
  // Stored policies must be known before the overlay and the CNI plugins start.
  hasLeftovers(context) {
    if (context.isStatic) return false;
    const { definition } = context.get(clusterFeature).source;
    return definition.recordsOf(policyKind).length > 0 || hasTable(context, POLICY_TABLE);
  },
  async start(context) {
    const { RunningPolicies } = await import("./start.ts");
    return new RunningPolicies(context, context.get(clusterFeature).source);
  },
  tables: [POLICY_TABLE],
  resources: async (host) => listTable(host, POLICY_TABLE, { isProtection: true }),
};

function staticClusterError(): NetError {
  return new NetError("unsupported", {
    tried: "use network policies",
    reason: "the nodes of a static cluster share neither policies nor tasks",
    remedy: "create the cluster with `dcos-net init` and `dcos-net join`, or use isolated overlays",
  });
}
