import { clusterFeature } from "../../agent/cluster/feature.ts";
import { path } from "../../agent/config/kinds.ts";
import type { Feature, RunningFeature } from "../../agent/feature.ts";
import { NODE_FIELDS, type NodeEntry } from "../../agent/http/nodes.ts";
import { readQuery } from "../../agent/http/query.ts";
import { watchable, watchJson } from "../../agent/http/route-builders.ts";
import { FINDINGS_STATE } from "../../agent/http/state.ts";
import { overlayFeature } from "../../overlay/agent/feature.ts";
import { hostFirewallFeature } from "../../overlay/agent/host-firewall/feature.ts";
import { wireguardFeature } from "../../overlay/encryption/agent/wireguard/feature.ts";
import { reachabilityFeature } from "../../services/reachability/agent/feature.ts";
import { lossRatio } from "../../services/reachability/loss.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import { buildHealthBody } from "./health.ts";
import { DIAGNOSIS_METRICS } from "./metrics.ts";
import type { RunningDiagnosis } from "./start.ts";
import { PATH_STATE } from "./state.ts";

declare module "../../agent/http/nodes.ts" {
  interface NodeEntry {
    /** Round-trip time and loss ratio of tunnel probes. Omitted if the node is not probed. */
    readonly path?: { readonly delayMs?: number; readonly loss: number };
  }
}

const PATH_FIELDS = NODE_FIELDS.add((state) => {
  const paths = new Map(PATH_STATE.read(state)?.map((path) => [path.node, { path: toPathEntry(path) }]));
  return (id) => paths.get(id);
});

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

function toPathEntry(path: PathObservation): NonNullable<NodeEntry["path"]> {
  const { delayMs } = path;
  return { ...(delayMs !== undefined && { delayMs: Math.round(delayMs * 1000) / 1000 }), loss: lossRatio(path) };
}
