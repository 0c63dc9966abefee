import { SEVERITIES } from "../../agent/health/finding.ts";
import { countBy, gauge, labelled, type Metric } from "../../agent/http/metric.ts";
import { isLossy, lossRatio } from "../../services/reachability/loss.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import { isNetworkFinding } from "./health.ts";
import { PATH_STATE } from "./state.ts";

const STATES = ["good", "lossy", "narrow", "silent"] as const;

/**
 * Metrics for findings and tunnel paths. The metrics have no per-peer label, because the number of series would then
 * grow quadratically with the cluster size.
 */
export const DIAGNOSIS_METRICS: readonly Metric[] = [
  countFindings(
    isNetworkFinding,
    "dcos_net_findings",
    "Number of network findings. Failing findings make the node unhealthy.",
  ),
  countFindings(
    ({ area }) => area === "application",
    "dcos_net_application_findings",
    "Number of application findings. Several nodes can report the same problem, so aggregate with max.",
  ),
  labelled(
    "gauge",
    "dcos_net_tunnel_paths",
    "state",
    "Number of tunnel paths to other nodes (narrow: full-size packets are lost; silent: all packets are lost).",
    ({ state }) => countBy(STATES, PATH_STATE.get(state).map(classifyPath)),
  ),
  gauge("dcos_net_tunnel_loss_ratio", "Highest recent probe loss ratio of any tunnel path.", ({ state }) =>
    maxOrZero(PATH_STATE.get(state).map(lossRatio)),
  ),
  gauge("dcos_net_tunnel_delay_seconds", "Highest smoothed round-trip time of any tunnel path.", ({ state }) =>
    maxOrZero(PATH_STATE.get(state).flatMap(({ delayMs }) => (delayMs === undefined ? [] : delayMs / 1000))),
  ),
];

function countFindings(isCounted: typeof isNetworkFinding, name: string, help: string): Metric {
  return labelled("gauge", name, "severity", help, ({ state }) =>
    countBy(
      SEVERITIES,
      state.findings().flatMap((finding) => (isCounted(finding) ? [finding.severity] : [])),
    ),
  );
}

function classifyPath(path: PathObservation): (typeof STATES)[number] {
  if (path.silentMs !== undefined) return "silent";
  if (isLossy(path)) return "lossy";
  return path.full?.passes === false ? "narrow" : "good";
}

function maxOrZero(values: readonly number[]): number {
  return values.reduce((a, b) => Math.max(a, b), 0);
}
