import { reportNothingChecked } from "../../diagnosis/canary/report.ts";
import { CANARY_RULES, type CanaryObservations, markContradictions } from "../../diagnosis/rules/canary.ts";
import type { DnsObservations } from "../../diagnosis/rules/dns.ts";
import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import type { Feature, FeatureFindings } from "../feature.ts";
import { CANARY_METRICS } from "./metrics.ts";
import { listCanaryResources } from "./resources.ts";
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
