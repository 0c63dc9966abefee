import { counter, labelled, type Metric } from "../../../agent/http/metric.ts";
import { DIRECT_ROUTING } from "./state.ts";

export const DIRECT_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_direct_peers",
    "state",
    "Number of peers by route (direct, partial or tunnel). There is no sample while direct_routing is off.",
    ({ state }) => Object.entries(DIRECT_ROUTING.read(state)?.report().peers ?? {}),
  ),
  counter(
    "dcos_net_direct_fallbacks_total",
    "Number of times that a peer's subnet returned to the tunnel because its probes failed.",
    ({ state }) => DIRECT_ROUTING.read(state)?.report().fallbacks ?? 0,
  ),
];
