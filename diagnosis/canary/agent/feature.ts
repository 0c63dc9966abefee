import { isDcosMode } from "../../../agent/config/dcos-mode.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { listCanaryResources } from "../../../agent/probe/resources.ts";
import type { DnsObservations } from "../../../dns/agent/rules.ts";
import { CANARY_RULES, type CanaryObservations, markContradictions } from "../../rules/canary.ts";
import { reportNothingChecked } from "../report.ts";
import { CANARY_METRICS } from "./metrics.ts";
import { CANARY } from "./state.ts";

const findings: FeatureFindings<CanaryObservations & Pick<DnsObservations, "upstreamCauses">> = {
  rules: CANARY_RULES,
  observe(state) {
    const canary = CANARY.read(state);
    if (canary === undefined) return {};
    return {
      canary: { ...canary.report(), failures: canary.failures(), problem: canary.problem() },
      clientFailures: canary.clientFailures(),
      upstreamCauses: canary.upstreamCauses(),
    };
  },
};

/** Verifies the paths of containers with real traffic. */
export const canaryFeature: Feature = {
  name: "canary",
  since: "0.3.0",
  isEnabled: (config) => config.canary !== "off" && !isDcosMode(config),
  isOptional: true,
  start: async (context) => new (await import("./start.ts")).RunningCanary(context),
  resources: async (host) => listCanaryResources(host),
  metrics: CANARY_METRICS,
  findings,
  status({ config, state }) {
    const canary = CANARY.read(state);
    if (canary !== undefined)
      return { canary: markContradictions(canary.report(), state.findings(), canary.clientFailures()) };
    if (isDcosMode(config)) return { canary: reportNothingChecked("the DC/OS mode has no canary") };
    return { canary: reportNothingChecked(config.canary === "off" ? "canary is off" : "the canary has not started") };
  },
};
