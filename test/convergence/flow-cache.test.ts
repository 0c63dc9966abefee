import { IS_FULL } from "../support/level.ts";
import { NODES_FILE, PEER, SELF } from "./host.ts";
import type { Model } from "./model.ts";
import { describeConvergence } from "./suite.ts";

const TUNNEL = "$(ip -br link show type vxlan | cut -d' ' -f1)";

/** Covers the state without connections. test/cluster/flow-cache.test.ts sends the traffic. */
const model: Model = {
  name: "flow cache",
  settings: { flow_cache: ["auto"], resync_ms: [2000] },
  resources: { vni: [undefined, 2048], port: [undefined, 4789] },
  disabled: { flow_cache: "off" },
  invalidFiles: [{ path: NODES_FILE, text: '{"nodes": [' }],
  invalidSettings: [{ flow_cache: "on" }],
  documents: ({ vni, port }) => ({
    [NODES_FILE]: { vni, port, overlays: [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }], nodes: [SELF, PEER] },
  }),
  interference: () => [
    `tc filter del dev ${TUNNEL} egress`,
    `tc qdisc del dev ${TUNNEL} clsact`,
    `ip link del ${TUNNEL}`,
  ],
  state: (host) =>
    host.shell(`tc qdisc show | grep -o 'clsact .* dev [^ ]*' || true
      tc filter show dev ${TUNNEL} egress 2>/dev/null | grep -o 'dcos_fc_[a-z_]*' | uniq || true
      ls /run/dcos-net | grep -x flow-cache || true`),
  traffic: async () => [],
  required: ({ flow_cache: setting }) => (setting === "off" ? [] : [/^dcos_fc_watch$/, /^flow-cache$/]),
};

if (IS_FULL) describeConvergence(model);
