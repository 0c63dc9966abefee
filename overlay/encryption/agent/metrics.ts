import { countBy, labelled, type Metric } from "../../../agent/http/metric.ts";
import { ENCRYPTION_MODES } from "../../../cluster/definition/kinds/encryption.ts";
import { ENCRYPTION_STATE } from "../api/encryption.ts";
import { listPeerStates, PEER_STATES } from "../status.ts";

export const ENCRYPTION_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_encryption_mode",
    "mode",
    "1 for the tunnel encryption mode that is in effect on this node, and 0 for the other modes.",
    ({ state }) => countBy<string>(ENCRYPTION_MODES, [ENCRYPTION_STATE.read(state)?.status()?.appliedMode ?? "off"]),
  ),
  labelled(
    "gauge",
    "dcos_net_encryption_peers",
    "state",
    "Number of peers by tunnel encryption state. Absent while encryption is off.",
    ({ state }) => {
      const status = ENCRYPTION_STATE.read(state)?.status();
      return status === undefined ? [] : countBy(PEER_STATES, listPeerStates(status));
    },
  ),
];
