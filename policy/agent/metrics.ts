import { countBy, labelled, type Metric } from "../../agent/http/metric.ts";
import { NODE_STATES, POLICY_STATE } from "../api/policies.ts";

export const POLICY_METRICS: readonly Metric[] = [
  labelled("gauge", "dcos_net_policies", "mode", "Number of network policies.", ({ state }) =>
    Object.entries(POLICY_STATE.get(state).observe()?.policies ?? {}),
  ),
  labelled("gauge", "dcos_net_policy_nodes", "state", "Number of nodes by policy enforcement state.", ({ state }) => {
    const states = POLICY_STATE.get(state)
      .observe()
      ?.nodes.map((node) => node.state);
    return states === undefined ? [] : countBy<string>(NODE_STATES, states);
  }),
];
