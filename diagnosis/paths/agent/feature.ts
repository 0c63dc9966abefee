import * as v from "valibot";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { post } from "../../../agent/http/route-builders.ts";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import { PROBE_PORTS } from "../../../lib/probe-ports.ts";
import { strictObject } from "../../../lib/schema.ts";
import { MAX_FLOW_TARGETS, PEER_PROBE_STATE } from "./peer-probe.ts";

const MAX_CONCURRENT_PROBES = 16;
const MAX_CONCURRENT_COUNTS = 4;
const EXAMPLE = '{"node": "ID", "address": "9.0.0.2", "port": 80}';

const portBetween = (min: number, max: number) => v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max));
const NODE = v.pipe(v.string(), v.maxLength(200));
const DESTINATION = { address: v.pipe(v.string(), v.ip()), port: portBetween(1, 65_535) };
const TARGET = {
  ...DESTINATION,
  sourcePort: v.optional(portBetween(PROBE_PORTS.trace.min, PROBE_PORTS.trace.max)),
};
const probeRequest = strictObject({ node: NODE, ...TARGET });
const flowsRequest = strictObject({ node: NODE, ...DESTINATION });

const CONNECT_BACK = defineMethod({
  name: "trace.connect",
  request: v.object(TARGET),
  response: v.object({ result: v.pipe(v.string(), v.regex(/^[\w ]{1,40}$/)), milliseconds: v.number() }),
  timeoutMs: 6000,
});

const COUNT_FLOWS = defineMethod({
  name: "trace.udp-flows",
  request: v.object(DESTINATION),
  response: v.object({
    targets: v.pipe(
      v.array(v.object({ address: DESTINATION.address, count: v.number() })),
      v.maxLength(MAX_FLOW_TARGETS),
    ),
    hasListener: v.boolean(),
  }),
  timeoutMs: 6000,
});

/**
 * Lets `trace` test a local destination from another node, because local connections skip the ingress path, and read a
 * node's tracked UDP flows.
 */
export const peerProbeFeature: Feature = {
  name: "peer-probe",
  since: "0.3.0",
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
