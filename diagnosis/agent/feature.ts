import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature } from "../../agent/feature.ts";
import { buildHealthBody } from "../../agent/http/health.ts";
import { readQuery } from "../../agent/http/query.ts";
import { watchable, withoutQuery } from "../../agent/http/route-builders.ts";
import { overlayFeature } from "../../overlay/agent/feature.ts";
import { wireguardFeature } from "../../overlay/encryption/agent/wireguard/feature.ts";
import { RunningHistory } from "./history.ts";
import { HistoryFile } from "./history-file.ts";
import { DIAGNOSIS_METRICS } from "./metrics.ts";
import { RunningDiagnosis } from "./start.ts";

/** Probes, findings and the history of recent changes. */
export const diagnosisFeature: Feature = {
  name: "diagnosis",
  since: "a5a9f4e",
  async start(context) {
    const { source } = context.get(clusterFeature);
    const diagnosis = new RunningDiagnosis({
      ...context,
      source,
      encryption: () => context.find(wireguardFeature)?.routing(),
    });
    context.get(overlayFeature).usePathMtus(() => diagnosis.narrow());
    const changes = new RunningHistory(
      source,
      context.state,
      () => diagnosis.latestFindings(),
      new HistoryFile(context.files, context.config.run_dir, context.log),
    );
    return {
      state: {
        findings: (extent) => diagnosis.findings(extent),
        paths: () => diagnosis.paths(),
        history: () => changes.history,
      },
      ready: () => diagnosis.expire(),
      overlayApplied: () => diagnosis.expire(),
      stop() {
        changes.stop();
        diagnosis.stop();
      },
    };
  },
  routes: (state) => [
    watchable(
      "/v1/findings",
      withoutQuery(() => state.findings()),
    ),
    watchable("/health", ({ query }) => {
      readQuery(query, []);
      const body = buildHealthBody(state);
      return { status: body.healthy ? 200 : 503, body };
    }),
  ],
  metrics: DIAGNOSIS_METRICS,
};
