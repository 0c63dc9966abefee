import { countBy, counter, gauge, labelled, type Metric, type MetricSources } from "../../api/metric.ts";
import type { VipMetrics } from "../../l4lb/metric.ts";
import type { VipReport } from "../../l4lb/report.ts";
import { backendsOf, type VipRow } from "../../l4lb/row.ts";
import { serviceName } from "../../l4lb/service.ts";

const DATAPLANES = ["nftables", "socket", "ipvs"] as const;
const CAUSES = ["killing", "unhealthy", "drained"] as const;
/** Connections are reported for this many virtual IPs, those that have the most, to bound the number of series. */
const VIPS_TOLD = 100;

/** The virtual IPs of this node; all zero where they are off. */
export const VIP_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_l4lb_dataplane",
    "dataplane",
    "1 for the data plane in use, otherwise 0.",
    ({ state }) => {
      const kind = state.vips()?.current()?.dataplane.kind;
      return countBy(DATAPLANES, kind === undefined ? [] : [kind]);
    },
  ),
  gauge("dcos_net_l4lb_up", "1 when the kernel has every service as it should be, otherwise 0.", ({ state }) => {
    const running = state.vips();
    return running?.current()?.isSettled === true && running.problem() === undefined ? 1 : 0;
  }),
  gauge(
    "dcos_net_l4lb_vips",
    "Services: virtual IPs by address, protocol and port.",
    own(({ serviceCount }) => serviceCount),
  ),
  gauge(
    "dcos_net_l4lb_backends",
    "Backends of all services.",
    own((vips) => sum(vips, ({ service }) => service.backends.length)),
  ),
  gauge(
    "dcos_net_l4lb_unreachable_vips",
    "Services whose nodes can't be reached, so that their last backends are kept.",
    own((vips) => sum(vips, ({ lost }) => (lost ? 1 : 0))),
  ),
  gauge(
    "dcos_net_l4lb_idle_vips",
    "Services none of whose backends gets new connections.",
    own((vips) => sum(vips, ({ service }) => (service.backends.some(({ weight }) => weight > 0) ? 0 : 1))),
  ),
  gauge(
    "dcos_net_l4lb_unreachable_nodes",
    "Nodes that can't be reached, and so have no backends.",
    ({ state }) => [...state.facts().nodes.values()].filter(({ liveness }) => liveness === "unreachable").length,
  ),
  gauge("dcos_net_l4lb_local_backends", "Backends that are this node's own tasks.", (sources) => {
    const self = sources.state.self.id;
    const isHere = ({ members }: Pick<VipRow, "members">): boolean => members.some(({ fact }) => fact.owner === self);
    return own((vips) => sum(vips, (row) => (isHere(row) ? backendsOf(row).filter(isHere).length : 0)))(sources);
  }),
  labelled("gauge", "dcos_net_l4lb_drained_backends", "cause", "Backends that get no new connections.", ({ state }) => {
    const vips = state.vips()?.current();
    const members = vips === undefined ? [] : [...vips.rows()].flatMap((row) => row.members);
    return countBy(
      CAUSES,
      members.flatMap(({ drain }) => drain?.cause ?? []),
    );
  }),
  gauge(
    "dcos_net_l4lb_problems",
    "Labels that can't be used, and contradictions.",
    own((vips) => [...vips.problems()].length),
  ),
  counter(
    "dcos_net_l4lb_passes_total",
    "Comparisons with the kernel.",
    measured(({ passes }) => passes),
  ),
  counter(
    "dcos_net_l4lb_failed_passes_total",
    "Those in which something was refused.",
    measured(({ failedPasses }) => failedPasses),
  ),
  counter(
    "dcos_net_l4lb_changes_total",
    "Changes of services that the kernel took.",
    measured(({ changes }) => changes),
  ),
  counter(
    "dcos_net_l4lb_repairs_total",
    "Objects that another program had changed, and that were put back.",
    measured(({ repairs }) => repairs),
  ),
  counter(
    "dcos_net_l4lb_refusals_total",
    "Changes that the kernel refused.",
    measured(({ refusals }) => refusals),
  ),
  gauge(
    "dcos_net_l4lb_pending",
    "Services that the kernel refuses to have as they should be.",
    measured(({ pending }) => pending),
  ),
  gauge(
    "dcos_net_l4lb_waiting",
    "Changes on their way into the kernel.",
    own(({ waiting }) => waiting),
  ),
  gauge(
    "dcos_net_l4lb_last_pass_seconds",
    "Length of the last comparison with the kernel.",
    measured(({ lastPassMs }) => lastPassMs / 1000),
  ),
  gauge(
    "dcos_net_l4lb_last_change_seconds",
    "Time that the kernel took for the last changes.",
    measured(({ lastChangeMs }) => lastChangeMs / 1000),
  ),
  gauge(
    "dcos_net_l4lb_last_delay_seconds",
    "Time from the last news to the end of its way into the kernel.",
    measured(({ lastDelayMs }) => lastDelayMs / 1000),
  ),
  gauge(
    "dcos_net_l4lb_longest_delay_seconds",
    "The longest such time since the start.",
    measured(({ longestDelayMs }) => longestDelayMs / 1000),
  ),
  gauge(
    "dcos_net_l4lb_last_success_timestamp_seconds",
    "End of the last good comparison, seconds since 1970; 0 before the first.",
    own((vips) => (vips.lastSuccess ?? 0) / 1000),
  ),
  labelled(
    "gauge",
    "dcos_net_l4lb_connections",
    "vip",
    `Connections now, of the ${VIPS_TOLD} services that have most.`,
    connections,
  ),
];

function own(value: (vips: VipReport) => number) {
  return ({ state }: MetricSources): number => {
    const vips = state.vips()?.current();
    return vips === undefined ? 0 : value(vips);
  };
}

function measured(value: (metrics: VipMetrics) => number) {
  return own(({ metrics }) => value(metrics));
}

function sum(vips: VipReport, value: (row: VipRow) => number): number {
  let total = 0;
  for (const row of vips.rows()) total += value(row);
  return total;
}

function connections({ state }: MetricSources): [string, number][] {
  const vips = state.vips()?.current();
  if (vips === undefined || !vips.isSettled) return [];
  const all = vips.carried().map(({ key, backends }): [string, number] => {
    return [serviceName(key), backends.reduce((total, { active = 0 }) => total + active, 0)];
  });
  return all.sort((a, b) => b[1] - a[1] || (a[0] < b[0] ? -1 : 1)).slice(0, VIPS_TOLD);
}
