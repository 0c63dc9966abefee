import { EXECUTABLE } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { NODES_FILE, SELF } from "./host.ts";
import type { Model } from "./model.ts";
import { describeConvergence } from "./suite.ts";

const TUNNEL = "$(ip -br link show type vxlan | cut -d' ' -f1)";

/** Covers the state without connections. test/cluster/flow-cache.test.ts sends the traffic. */
const model: Model = {
  name: "flow cache",
  settings: { flow_cache: ["auto"] },
  resources: { vni: [undefined, 2048, 3072], port: [undefined, 4789, 8472] },
  disabled: { flow_cache: "off" },
  invalidFiles: [{ path: NODES_FILE, text: '{"nodes": [' }],
  invalidSettings: [{ flow_cache: "sometimes" }],
  documents: ({ vni, port }) => ({
    [NODES_FILE]: { vni, port, overlays: [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }], nodes: [SELF] },
  }),
  // A node without containers loads no programs.
  async setUp(host) {
    await host.shell(`ip netns add task
      ip link add m-dcos up type bridge
      ip link add port up master m-dcos type veth peer name eth0 netns task
      ip -n task link set eth0 up`);
  },
  interference: () => [`ip link del ${TUNNEL}`],
  // No installed tool lists tcx programs, but `cleanup` finds both kinds of attachment.
  state: (host) =>
    host.shell(`${EXECUTABLE} cleanup --dry-run --force | grep -o 'filters of the flow cache' || true
      ip -br link show type vxlan | cut -d ' ' -f 1
      ls /run/dcos-net | grep -x flow-cache || true`),
  traffic: async () => [],
  required: ({ flow_cache: setting }) => [
    /^vtep\d+$/,
    ...(setting === "off" ? [] : [/^filters of the flow cache$/, /^flow-cache$/]),
  ],
};

atFullLevel(() => describeConvergence(model));
