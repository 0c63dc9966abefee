import { counter, labelled, type Metric } from "../../api/metric.ts";

export const DIRECT_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_direct_peers",
    "state",
    "Number of peers by route (direct, partial or tunnel). There is no sample while direct_routing is off.",
    ({ state }) => Object.entries(state.directRouting?.report()?.peers ?? {}),
  ),
  counter(
    "dcos_net_direct_fallbacks_total",
    "Number of times that a peer's subnet returned to the tunnel because its probes failed.",
    ({ state }) => state.directRouting?.report()?.fallbacks ?? 0,
  ),
];
