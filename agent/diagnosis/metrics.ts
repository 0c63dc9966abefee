import { countBy, gauge, labelled, type Metric } from "../../api/metric.ts";
import { SEVERITIES } from "../../diagnosis/finding.ts";
import type { PathSeen } from "../../diagnosis/observations.ts";
import { lossOf } from "../../diagnosis/paths/loss.ts";

const STATES = ["good", "lossy", "narrow", "silent"] as const;
/** Share of probes lost from which a way counts as lossy. */
const LOSSY = 0.05;

/** What is wrong, and how the ways through the tunnel are. Nodes are no labels: each has a way to each. */
export const DIAGNOSIS_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_findings",
    "severity",
    "What `dcos-net status` finds wrong; failing: clients suffer.",
    ({ state }) =>
      countBy(
        SEVERITIES,
        state.findings().map(({ severity }) => severity),
      ),
  ),
  labelled(
    "gauge",
    "dcos_net_tunnel_paths",
    "state",
    "Ways through the tunnel to other nodes. narrow: full-sized packets don't pass; silent: nothing does.",
    ({ state }) => countBy(STATES, state.paths().map(stateOf)),
  ),
  gauge(
    "dcos_net_tunnel_loss_ratio",
    "Share of the last probes through the tunnel that were lost, of the worst way.",
    ({ state }) => worst(state.paths().map(lossOf)),
  ),
  gauge(
    "dcos_net_tunnel_delay_seconds",
    "Time of a probe through the tunnel and back, smoothed, of the slowest way.",
    ({ state }) => worst(state.paths().flatMap(({ delayMs }) => (delayMs === undefined ? [] : delayMs / 1000))),
  ),
];

function stateOf(path: PathSeen): (typeof STATES)[number] {
  if (path.hidesPings === true) return "good";
  if (path.silentMs !== undefined) return "silent";
  if (lossOf(path) >= LOSSY) return "lossy";
  return path.full?.passes === false ? "narrow" : "good";
}

function worst(values: readonly number[]): number {
  return values.reduce((a, b) => Math.max(a, b), 0);
}
