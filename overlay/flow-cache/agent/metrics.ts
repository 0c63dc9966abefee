import { counter, gauge, labelled, type Metric, type MetricSources } from "../../../agent/http/metric.ts";
import {
  createTotals,
  FLOW_CACHE_STATES,
  type FlowCacheTotals,
  REJECTION_REASONS,
  RELEASE_REASONS,
} from "../report.ts";
import { FLOW_CACHE } from "./state.ts";

/** Earlier releases counted these reasons. Their series stay at zero, so that queries keep their results. */
const RETIRED_SAMPLES = {
  rejections: [
    ["link", 0],
    ["path", 0],
  ],
  releases: [["link", 0]],
} as const;

export const FLOW_CACHE_METRICS: readonly Metric[] = [
  labelled("gauge", "dcos_net_flow_cache_state", "state", "1 for the flow cache's state, otherwise 0.", ({ state }) => {
    const current = FLOW_CACHE.read(state)?.report().state ?? "off";
    return FLOW_CACHE_STATES.map((each) => [each, each === current ? 1 : 0]);
  }),
  gauge(
    "dcos_net_flow_cache_connections",
    "Number of busy connections that the flow cache forwards without an edge.",
    ({ state }) => FLOW_CACHE.read(state)?.report().connections ?? 0,
  ),
  gauge(
    "dcos_net_flow_cache_peers",
    "Number of nodes for which the flow cache handles the tunnel's headers.",
    ({ state }) => FLOW_CACHE.read(state)?.report().peers ?? 0,
  ),
  labelled(
    "gauge",
    "dcos_net_shortcut_networks",
    "state",
    "Number of local networks with and without the flow cache.",
    ({ state }) => {
      const report = FLOW_CACHE.read(state)?.reportNetworks();
      return [
        ["active", report?.networks.length ?? 0],
        ["excluded", report?.excluded.length ?? 0],
      ];
    },
  ),
  counter(
    "dcos_net_flow_cache_admissions_total",
    "Number of connections added to the flow cache.",
    total(({ admissions }) => admissions),
  ),
  labelled(
    "counter",
    "dcos_net_flow_cache_rejections_total",
    "reason",
    "Number of times that a busy connection was not added to the flow cache.",
    ({ state }) => [
      ...REJECTION_REASONS.map(
        (reason) => [reason, FLOW_CACHE.read(state)?.totals.rejections.get(reason) ?? 0] as const,
      ),
      ...RETIRED_SAMPLES.rejections,
    ],
  ),
  labelled(
    "counter",
    "dcos_net_flow_cache_releases_total",
    "reason",
    "Number of connections removed from the flow cache.",
    ({ state }) => [
      ...RELEASE_REASONS.map((reason) => [reason, FLOW_CACHE.read(state)?.totals.releases.get(reason) ?? 0] as const),
      ...RETIRED_SAMPLES.releases,
    ],
  ),
  counter(
    "dcos_net_flow_cache_packets_total",
    "Estimated number of packets that the flow cache forwarded.",
    total(({ packets }) => packets),
  ),
  counter(
    "dcos_net_flow_cache_bytes_total",
    "Estimated number of bytes that the flow cache forwarded.",
    total(({ bytes }) => bytes),
  ),
  counter(
    "dcos_net_flow_cache_revocations_total",
    "Number of changes of rules or routes after which the kernel had to accept each cached connection again.",
    total(({ revocations }) => revocations),
  ),
];

function total(read: (totals: FlowCacheTotals) => number) {
  return ({ state }: MetricSources): number => read(FLOW_CACHE.read(state)?.totals ?? createTotals());
}
