import { gauge, labelled, type Metric } from "../http/metric.ts";
import { DEFINITION_STATE } from "./state.ts";

export const DEFINITION_METRICS: readonly Metric[] = [
  gauge(
    "dcos_net_definition_records",
    "Number of records in the cluster definition, including deleted records.",
    ({ state }) => DEFINITION_STATE.read(state)?.records,
  ),
  gauge(
    "dcos_net_definition_bytes",
    "Size of the cluster definition.",
    ({ state }) => DEFINITION_STATE.read(state)?.bytes,
  ),
  gauge(
    "dcos_net_definition_digest",
    "Hash of the cluster definition. Nodes that are in sync report the same value.",
    ({ state }) => DEFINITION_STATE.read(state)?.digest,
  ),
  gauge(
    "dcos_net_definition_failing_peers",
    "Number of live nodes with which cluster definition exchanges have failed for 30 seconds.",
    ({ state }) => DEFINITION_STATE.read(state)?.failingPeers?.length,
  ),
  labelled(
    "counter",
    "dcos_net_definition_exchanges_total",
    "result",
    "Number of cluster definition exchanges that this node started.",
    ({ state }) => Object.entries(DEFINITION_STATE.read(state)?.exchanges ?? {}),
  ),
];
