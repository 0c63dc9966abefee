import { clusterFeature } from "../../agent/cluster/feature.ts";
import { keepsResources } from "../../agent/config/node.ts";
import type { Feature } from "../../agent/feature.ts";
import { bindingsFeature } from "../../l4lb/agent/bindings/feature.ts";
import { L7_FINDINGS } from "./findings.ts";
import { L7_METRICS } from "./metrics.ts";
import { servePoolResults } from "./pool-rpc.ts";
import { balancerResources, removeObsoleteBalancers } from "./resources.ts";
import { l7Routes } from "./routes.ts";
import { TLS_METRICS } from "./tls-metrics.ts";

/** The layer 7 load balancers: one HAProxy for task labels, one per pool definition, and one for the Admin Router. */
export const l7lbFeature: Feature = {
  name: "l7",
  since: "a5a9f4e",
  isEnabled: (config) => config.l7 === "on" || config.l7_admin_router === "on",
  checks: async (context) => (await import("./checks.ts")).listL7Checks(context),
  async start(context) {
    const { config, retries, log } = context;
    const { source } = context.get(clusterFeature);
    if (config.l7_acme === "") source.facts.withdrawStale(["certificate"]);
    const { RunningL7 } = await import("./start.ts");
    const l7 = new RunningL7({
      ...context,
      source,
      bindings: context.get(bindingsFeature).bindings,
      removeObsolete: (isDesired) =>
        retries.attempt("stop obsolete load balancers", () => removeObsoleteBalancers(context, log, isDesired)),
    });
    const stopServingResults = servePoolResults(source, l7);
    const stop = (): Promise<void> => {
      stopServingResults();
      return l7.stop();
    };
    return { state: { l7: () => l7, tls: () => l7.tls() }, stop };
  },
  async disable(context) {
    context.get(clusterFeature).source.facts.withdrawStale(["certificate"]);
    await removeObsoleteBalancers(context, context.log, () => keepsResources(context.config, "l7"));
  },
  resources: async (host) => balancerResources(host),
  routes: l7Routes,
  metrics: [...TLS_METRICS, ...L7_METRICS],
  findings: L7_FINDINGS,
  rollback: async (context) => (await import("./rollback.ts")).listRollbackEffects(context),
};
