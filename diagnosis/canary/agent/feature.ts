import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { choice } from "../../../agent/config/kinds.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { AGENT_INACTIVE } from "../../../agent/status/status-file.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { evidenceFeature } from "../../evidence/agent/feature.ts";
import { CANARY_RULES, type CanaryObservations, markContradictions } from "../../rules/canary.ts";
import { trafficFeature } from "../../traffic/agent/feature.ts";
import { type CanaryReport, formatCanaryReport, reportNothingChecked } from "../report.ts";
import { CANARY_METRICS } from "./metrics.ts";
import { listCanaryResources } from "./resources.ts";
import { CANARY } from "./state.ts";

const SETTINGS = {
  canary: choice(["on", "off"], "on", {
    doc: "Verify the paths of containers with traffic from a test namespace.",
    scope: "cluster-default",
  }),
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

const findings: FeatureFindings<CanaryObservations> = {
  rules: CANARY_RULES,
  observe(state) {
    const canary = CANARY.read(state);
    if (canary === undefined) return {};
    return { canary: { ...canary.report(), failures: canary.monitor.failures(), problem: canary.problem() } };
  },
};

declare module "../../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** The paths that traffic has verified. */
    readonly canary?: CanaryReport;
  }
}

/** Verifies the paths of containers with real traffic. */
export const canaryFeature: Feature = {
  name: "canary",
  needs: [clusterFeature, evidenceFeature, trafficFeature, "nftables"],
  settings: SETTINGS,
  isEnabled: (config) => config.canary !== "off",
  isOptional: true,
  start: async (context) => new (await import("./start.ts")).RunningCanary(context),
  resources: async (host) => listCanaryResources(host),
  metrics: CANARY_METRICS,
  findings,
  status: {
    read({ config, state }) {
      const canary = CANARY.read(state);
      if (canary !== undefined) return { canary: markContradictions(canary.report(), state.findings()) };
      if (!profileOf(config).nftables) return { canary: reportNothingChecked("the DC/OS mode has no canary") };
      return { canary: reportNothingChecked(config.canary === "off" ? "canary is off" : "the canary has not started") };
    },
    withoutAgent: ({ canary }) => (canary === undefined ? {} : { canary: reportNothingChecked(AGENT_INACTIVE) }),
    format: ({ canary }, { now }) => (canary === undefined ? [] : formatCanaryReport(canary, now)),
  },
};
