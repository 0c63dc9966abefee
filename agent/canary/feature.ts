import { type CanaryReport, reportNothingChecked } from "../../diagnosis/canary/report.ts";
import { CANARY_RULES, type CanaryObservations, markContradictions } from "../../diagnosis/rules/canary.ts";
import type { DnsObservations } from "../../diagnosis/rules/dns.ts";
import { removeUnused } from "../../host/cleanup/resource.ts";
import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import type { AppliedOverlay, Feature, FeatureContext, FeatureFindings, RunningFeature } from "../feature.ts";
import { CANARY_METRICS } from "./metrics.ts";
import { listCanaryResources } from "./resources.ts";
import type { RunningCanary } from "./start.ts";

const findings: FeatureFindings<CanaryObservations & Pick<DnsObservations, "upstreamCauses">> = {
  rules: CANARY_RULES,
  observe(state) {
    const canary = state.canary?.();
    if (canary === undefined) return {};
    return {
      canary: { ...canary.report(), failures: canary.failures(), problem: canary.problem() },
      clientFailures: canary.clientFailures(),
      upstreamCauses: canary.upstreamCauses(),
    };
  },
};

/** Verifies the paths of containers with real traffic. The setting is live, so the feature itself always runs. */
export const canaryFeature: Feature = {
  name: "canary",
  since: "0.3.0",
  start: async (context) => startSwitch(context),
  resources: async (host) => listCanaryResources(host),
  metrics: CANARY_METRICS,
  findings,
};

function startSwitch(context: FeatureContext): RunningFeature {
  const { config, retries, log } = context;
  let running: RunningCanary | undefined;
  let overlay: AppliedOverlay | undefined;
  const stop = () => {
    const stopping = running;
    running = undefined;
    stopping?.stop();
  };
  const follow = () =>
    void retries.attempt("turn the canary on or off", async () => {
      if (config.canary === "off" || isDcosMode(config)) {
        stop();
        await removeUnused(listCanaryResources(context), log);
      } else if (running === undefined) {
        const { RunningCanary } = require("./start.ts") as typeof import("./start.ts");
        running = new RunningCanary(context);
        if (overlay !== undefined) running.overlayApplied(overlay);
      }
    });
  const report = (): CanaryReport =>
    running === undefined
      ? reportNothingChecked(isDcosMode(config) ? "the DC/OS mode has no canary" : "canary is off")
      : markContradictions(running.report(), context.state.findings(), running.clientFailures());
  return {
    state: { canary: () => running, canaryReport: report },
    ready: follow,
    reload: follow,
    stateChanged: () => running?.stateChanged(),
    overlayApplied(applied) {
      overlay = applied;
      running?.overlayApplied(applied);
    },
    stop,
  };
}
