import { gauge, type Metric, type MetricSources } from "../../agent/http/metric.ts";

/** The DC/OS daemon's metric registries. Telegraf prefixes each name with its registry, except for `default`. */
export const REGISTRIES = ["default", "dns", "lashup", "mesos_listener", "l4lb", "overlay"] as const;
export type Registry = (typeof REGISTRIES)[number];

/** The registry and name of each agent metric for which the daemon reported the same quantity. */
const DAEMON_NAMES: Readonly<Record<string, readonly [Registry, string]>> = {
  dcos_net_dns_zone_records: ["dns", "zone_records"],
  dcos_net_dns_forwarder_requests_duration_seconds: ["dns", "forwarder_requests_duration_seconds"],
  dcos_net_dns_forwarder_failures_total: ["dns", "forwarder_failures_total"],
  dcos_net_dns_worker_failures_total: ["dns", "worker_failures_total"],
  dcos_net_l4lb_vips: ["l4lb", "vips"],
  dcos_net_l4lb_backends: ["l4lb", "backends"],
  dcos_net_l4lb_local_backends: ["l4lb", "local_backends"],
  dcos_net_l4lb_unreachable_vips: ["l4lb", "unreachable_vips"],
  dcos_net_l4lb_unreachable_nodes: ["l4lb", "unreachable_nodes"],
  dcos_net_overlay_networks: ["overlay", "networks_configured"],
  dcos_net_overlay_failed_passes_total: ["overlay", "update_failures_total"],
  dcos_net_overlay_refusals_total: ["overlay", "netlink_errors_total"],
};

/** Daemon metrics that the agent otherwise reports only in another form. */
const DERIVED_METRICS: Readonly<Partial<Record<Registry, readonly Metric[]>>> = {
  lashup: [
    gauge("gm_members", "Number of gossip members, including this node.", (sources) =>
      countMembers(sources, ["alive", "remembered", "unreachable"]),
    ),
    gauge("gm_unreachable_nodes", "Number of unreachable gossip members.", (sources) =>
      countMembers(sources, ["unreachable"]),
    ),
  ],
  mesos_listener: [
    gauge("is_leader", "1 if this node follows the leading Mesos master on its own host, otherwise 0.", ({ state }) => {
      const body = state.facts().nodes.get(state.self.id)?.fact.body;
      const { leading, masterSince } = body?.authority ?? {};
      return masterSince !== undefined && leading !== undefined && body?.addresses.includes(leading.address) ? 1 : 0;
    }),
    gauge("tasks_total", "Number of tasks that this node reads from the leading Mesos master.", (sources) =>
      countTasks(sources, "mesos-master"),
    ),
  ],
  l4lb: [
    gauge("local_tasks", "Number of tasks that this node reads from its Mesos agent.", (sources) =>
      countTasks(sources, "mesos-agent"),
    ),
  ],
};

/** Returns a registry's metrics. Agent metrics without a daemon name belong to `default` and keep their names. */
export function listRegistryMetrics(metrics: readonly Metric[], registry: Registry): Metric[] {
  const renamed = metrics.flatMap((metric) => {
    const [owner, name] = DAEMON_NAMES[metric.name] ?? ["default", metric.name];
    return owner === registry ? { ...metric, name } : [];
  });
  return [...renamed, ...(DERIVED_METRICS[registry] ?? [])];
}

function countMembers({ state }: MetricSources, statuses: readonly string[]): number {
  return [...state.members()].filter(({ status }) => statuses.includes(status)).length;
}

function countTasks({ state }: MetricSources, source: string): number | undefined {
  return [...state.sources()].find(({ name }) => name === source)?.tasks;
}
