import { countBy, counter, gauge, labelled, type Metric, type MetricSources } from "../../agent/http/metric.ts";
import { poolUsage } from "../../cluster/allocation/state-json.ts";
import { OVERLAY_STATE, type OwnOverlayState } from "./state.ts";

const STATES = ["configuring", "ok", "failed"] as const;

/** Reconciliation metrics for the local overlay. */
export const OVERLAY_METRICS: readonly Metric[] = [
  counter(
    "dcos_net_overlay_passes_total",
    "Number of overlay reconciliation passes.",
    fromMetrics(({ passes }) => passes),
  ),
  counter(
    "dcos_net_overlay_failed_passes_total",
    "Number of overlay reconciliation passes that failed.",
    fromMetrics(({ failedPasses }) => failedPasses),
  ),
  counter(
    "dcos_net_overlay_quiet_passes_total",
    "Number of overlay reconciliation passes that required no changes.",
    fromMetrics(({ quietPasses }) => quietPasses),
  ),
  counter(
    "dcos_net_overlay_changes_total",
    "Number of overlay changes applied to the kernel.",
    fromMetrics(({ changes }) => changes),
  ),
  counter(
    "dcos_net_overlay_repairs_total",
    "Number of overlay changes that restored a resource modified by another program.",
    fromMetrics(({ repairs }) => repairs),
  ),
  counter(
    "dcos_net_overlay_refusals_total",
    "Number of overlay changes rejected by the kernel.",
    fromMetrics(({ refusals }) => refusals),
  ),
  counter(
    "dcos_net_overlay_files_total",
    "Number of CNI configuration files written or removed.",
    fromMetrics(({ files }) => files),
  ),
  gauge(
    "dcos_net_overlay_peers",
    "Number of overlay peers configured in the kernel.",
    fromMetrics(({ peers }) => peers),
  ),
  gauge(
    "dcos_net_overlay_networks",
    "Number of overlays configured on this node.",
    fromMetrics(({ overlays }) => overlays),
  ),
  gauge(
    "dcos_net_overlay_mtu_bytes",
    "MTU of overlay bridges and container interfaces.",
    fromMetrics(({ mtu }) => mtu),
  ),
  gauge(
    "dcos_net_overlay_conflicts",
    "Number of third-party resources that conflict with the overlay.",
    fromMetrics(({ conflicts }) => conflicts),
  ),
  gauge(
    "dcos_net_overlay_failures_in_a_row",
    "Number of overlay reconciliation failures since the last success.",
    ({ state }) => OVERLAY_STATE.get(state).loop.failuresInARow,
  ),
  gauge(
    "dcos_net_overlay_last_success_timestamp_seconds",
    "Unix time of the last successful overlay reconciliation, or 0 if none has succeeded.",
    ({ state }) => (OVERLAY_STATE.get(state).loop.lastSuccess ?? 0) / 1000,
  ),
  gauge(
    "dcos_net_overlay_last_pass_seconds",
    "Duration of the last overlay reconciliation pass.",
    ({ state }) => (OVERLAY_STATE.get(state).loop.lastDurationMs ?? 0) / 1000,
  ),
  labelled(
    "gauge",
    "dcos_net_overlay_states",
    "state",
    "Number of overlays in each state, summed over all nodes.",
    ({ state }) => {
      const states = [...state.facts().statuses.values()].map(({ body }) => body.state);
      return countBy(STATES, states);
    },
  ),
];

/** Allocation metrics. Only the leader reports address pools. */
export const LEADER_METRICS: readonly Metric[] = [
  gauge("dcos_net_overlay_leader", "1 if this node is the overlay leader, otherwise 0.", ({ state }) =>
    state.master()?.leading === undefined ? 0 : 1,
  ),
  gauge(
    "dcos_net_overlay_epoch",
    "Current leadership epoch, or 0 if this node is not the leader.",
    ({ state }) => state.master()?.leading?.epoch ?? 0,
  ),
  gauge(
    "dcos_net_overlay_leader_problem",
    "1 if this master cannot lead or its configuration is not in effect, otherwise 0.",
    ({ state }) => (state.master()?.problem === undefined ? 0 : 1),
  ),
  gauge(
    "dcos_net_overlay_allocated_nodes",
    "Number of nodes with an overlay assignment.",
    ({ state }) => state.master()?.leading?.registry.records.size ?? 0,
  ),
  gauge(
    "dcos_net_overlay_refused_nodes",
    "Number of nodes whose allocation request was partly or fully rejected.",
    ({ state }) => state.master()?.leading?.registry.refusals.size ?? 0,
  ),
  labelled("gauge", "dcos_net_overlay_pool_size", "pool", "Total addresses or subnets in each pool.", (sources) =>
    listPoolUsage(sources).map(({ key, size }) => [key, Number(size)] as const),
  ),
  labelled("gauge", "dcos_net_overlay_pool_used", "pool", "Allocated addresses or subnets in each pool.", (sources) =>
    listPoolUsage(sources).map(({ key, used }) => [key, Number(used)] as const),
  ),
];

function fromMetrics(value: (metrics: OwnOverlayState["metrics"]) => number) {
  return ({ state }: MetricSources): number => value(OVERLAY_STATE.get(state).metrics);
}

function listPoolUsage({ state }: MetricSources): ReturnType<typeof poolUsage> {
  const leading = state.master()?.leading;
  return leading === undefined ? [] : poolUsage(leading.registry);
}
