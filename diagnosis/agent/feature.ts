import { clusterFeature } from "../../agent/cluster/feature.ts";
import { path } from "../../agent/config/kinds.ts";
import type { Feature, RunningFeature } from "../../agent/feature.ts";
import { readQuery } from "../../agent/http/query.ts";
import { watchable, watchJson } from "../../agent/http/route-builders.ts";
import { FINDINGS_STATE } from "../../agent/http/state.ts";
import { overlayFeature } from "../../overlay/agent/feature.ts";
import { hostFirewallFeature } from "../../overlay/agent/host-firewall/feature.ts";
import { wireguardFeature } from "../../overlay/encryption/agent/wireguard/feature.ts";
import { reachabilityFeature } from "../../services/reachability/agent/feature.ts";
import { buildHealthBody } from "./health.ts";
import { DIAGNOSIS_METRICS } from "./metrics.ts";
import { PATH_FIELDS } from "./node-fields.ts";
import type { RunningDiagnosis } from "./start.ts";
import { PATH_STATE } from "./state.ts";

const SETTINGS = {
  cni_log_file: path(
    "/var/log/dcos-net/cni.log",
    "CNI call log in which the agent looks for failed ADD calls. Must match dcosNet.logFile if your networks set it.",
  ),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

/** Host checks and findings. */
export const diagnosisFeature: Feature<RunningFeature & Pick<RunningDiagnosis, "latestFindings">> = {
  name: "diagnosis",
  needs: [clusterFeature, overlayFeature, reachabilityFeature],
  settings: SETTINGS,
  async start(context) {
    const { source } = context.get(clusterFeature);
    const probes = context.get(reachabilityFeature);
    const diagnosis = new (await import("./start.ts")).RunningDiagnosis({
      ...context,
      source,
      probes,
      encryption: () => context.find(wireguardFeature)?.routing,
      isOpeningFirewall: (cluster, port) => context.find(hostFirewallFeature)?.hasTried(cluster, port) === false,
    });
    context.get(overlayFeature).usePathMtus(() => diagnosis.narrow());
    return {
      state: { ...FINDINGS_STATE.provide(() => diagnosis), ...PATH_STATE.provide(() => probes.paths()) },
      latestFindings: () => diagnosis.latestFindings(),
      ready: () => diagnosis.expire(),
      overlayApplied: () => diagnosis.expire(),
    };
  },
  routes: (state) => [
    watchJson("/v1/findings", () => state.findings()),
    watchable("/health", ({ query }) => {
      readQuery(query, []);
      const body = buildHealthBody(state);
      return { status: body.healthy ? 200 : 503, body };
    }),
  ],
  metrics: DIAGNOSIS_METRICS,
  extensions: [PATH_FIELDS],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};
