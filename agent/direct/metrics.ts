import { labelled, type Metric } from "../../api/metric.ts";

export const DIRECT_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_direct_peers",
    "state",
    "Number of peers by route (direct, partial or tunnel). There is no sample while direct_routing is off.",
    ({ state }) => Object.entries(state.directRouting?.report()?.peers ?? {}),
  ),
  {
    name: "dcos_net_direct_fallbacks_total",
    type: "counter",
    help: "Number of times that a peer's subnet returned to the tunnel because its probes failed.",
    labels: [],
    read({ state }) {
      const report = state.directRouting?.report();
      return report === undefined ? [] : [{ labels: {}, value: report.fallbacks }];
    },
  },
];
