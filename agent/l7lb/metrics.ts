import { counter, gauge, type Metric, type MetricSources } from "../../api/metric.ts";
import type { BalancerMetrics } from "../../l7lb/metric.ts";

/** The balancers of layer 7 of this node; all zero where they are off. HAProxy has metrics of its own (setting
 *  l7_statistics). */
export const L7_METRICS: readonly Metric[] = [
  gauge("dcos_net_l7_balancers", "Balancers of layer 7 on this node.", (sources) => reports(sources).length),
  gauge(
    "dcos_net_l7_failing_balancers",
    "Those whose HAProxy isn't as it should be.",
    (sources) => reports(sources).filter(({ balancer }) => balancer()?.failure !== undefined).length,
  ),
  gauge("dcos_net_l7_problems", "Labels and parts of pool documents that can't be used.", (sources) =>
    reports(sources).reduce((sum, { problems }) => sum + [...problems()].length, 0),
  ),
  gauge("dcos_net_l7_newest_event_seconds", "Time since the newest change that a balancer was told of.", (sources) => {
    const newest = reports(sources).flatMap(({ balancer }) => balancer()?.newestAt ?? []);
    return newest.length === 0 ? 0 : Math.max(0, (sources.state.now() - Math.max(...newest)) / 1000);
  }),
  gauge("dcos_net_l7_last_delay_seconds", "Time from the news of a task until HAProxy had it.", (sources) =>
    Math.max(0, ...reports(sources).map(({ balancer }) => (balancer()?.metrics.lastDelayMs ?? 0) / 1000)),
  ),
  counter("dcos_net_l7_changes_total", "Changes of servers without a reload.", total("changes")),
  counter("dcos_net_l7_reloads_total", "New workers that a change needed.", total("reloads")),
  counter("dcos_net_l7_failed_reloads_total", "Those that didn't take over.", total("failedReloads")),
  counter("dcos_net_l7_repairs_total", "Backends that another program had changed.", total("repairs")),
];

function reports({ state }: MetricSources) {
  return [...(state.l7()?.pools() ?? [])];
}

function total(name: keyof BalancerMetrics) {
  return (sources: MetricSources): number => {
    return reports(sources).reduce((sum, { balancer }) => sum + (balancer()?.metrics[name] ?? 0), 0);
  };
}
