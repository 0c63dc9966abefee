import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { post } from "../../../agent/http/route-builders.ts";
import { CONNECT_BACK, COUNT_FLOWS, flowsRequest, PEER_PROBE_STATE, probeRequest } from "./peer-probe.ts";

const MAX_CONCURRENT_PROBES = 16;
const MAX_CONCURRENT_COUNTS = 4;
const EXAMPLE = '{"node": "ID", "address": "10.240.0.2", "port": 80}';

/**
 * Lets `trace` test a local destination from another node, because local connections skip the ingress path, and read a
 * node's tracked UDP flows.
 */
export const peerProbeFeature: Feature = {
  name: "peer-probe",
  needs: [clusterFeature],
  async start(context) {
    const { rpc } = context.get(clusterFeature).source;
    const slots = { free: MAX_CONCURRENT_PROBES };
    const stopProbes = rpc.handle(CONNECT_BACK, async (target, caller) =>
      (await import("./connect.ts")).connectBack(context.state, slots, caller, target),
    );
    const countSlots = { free: MAX_CONCURRENT_COUNTS };
    const stopCounts = rpc.handle(COUNT_FLOWS, async (destination) =>
      (await import("./udp-flows.ts")).countUdpFlows(context.kernel, countSlots, destination),
    );
    context.own(stopProbes, stopCounts);
    return {
      state: PEER_PROBE_STATE.provide(() => ({
        probeFromPeer: ({ node, ...target }) => rpc.call(node, CONNECT_BACK, target),
        countUdpFlows: ({ node, ...destination }) => rpc.call(node, COUNT_FLOWS, destination),
      })),
    };
  },
  routes: (state) => [
    post("/v1/probes", async (body) =>
      PEER_PROBE_STATE.get(state).probeFromPeer(
        validateBody(probeRequest, body, "probe this node from another node", EXAMPLE),
      ),
    ),
    post("/v1/udp-flows", async (body) =>
      PEER_PROBE_STATE.get(state).countUdpFlows(validateBody(flowsRequest, body, "count UDP flows", EXAMPLE)),
    ),
  ],
};
