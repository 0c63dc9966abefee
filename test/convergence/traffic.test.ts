import { atFullLevel } from "../support/level.ts";
import { NODES_FILE, PEER, SELF } from "./host.ts";
import type { Model } from "./model.ts";
import { readNftables } from "./observe.ts";
import { describeConvergence } from "./suite.ts";

const TABLE = "inet dcos_traffic";
/** The elements of these sets record past traffic. */
const COUNTER = /^table (?:inet|bridge) dcos_traffic set (?:edges|resumed|overflow)\d?: element /;

const model: Model = {
  name: "traffic counters",
  // The observed connection comes from a process of the host.
  settings: { traffic_counters: ["on", "connections"], traffic_host_clients: ["all"], api_port: [62_080, 62_090] },
  resources: { subnet: ["9.0.0.0/8", "10.64.0.0/12", undefined], port: [undefined, 4789] },
  disabled: { traffic_counters: "off" },
  invalidFiles: [{ path: NODES_FILE, text: '{"nodes": [' }],
  invalidSettings: [{ traffic_counters: "sometimes" }],
  documents: ({ subnet, port }) => ({
    [NODES_FILE]: { port, overlays: subnet === undefined ? [] : [{ name: "dcos", subnet, prefix: 24 }], nodes: [SELF] },
  }),
  interference: () => [
    `nft 'add table ${TABLE}; add chain ${TABLE} stale'`,
    `nft delete table ${TABLE}`,
    `nft flush chain ${TABLE} output`,
    `nft flush set ${TABLE} host4`,
    "nft flush chain bridge dcos_traffic handshake",
    `nft 'add table ${TABLE} { flags dormant; }'`,
  ],
  // The agent would report refused connections as `client-fails` once it has run long enough.
  async setUp(host) {
    const server = [process.execPath, `${import.meta.dir}/vip-backends.ts`, "9"];
    await host.machine.start(["ip", "netns", "exec", "peer", ...server]);
  },
  state: async (host) => [
    ...(await readNftables(host, (line) => COUNTER.test(line))),
    ...(await host.shell("ls /run/dcos-net | grep -x traffic-counters || true")),
  ],
  traffic: (host) =>
    host.shell(`count() { nft list set ${TABLE} edges4 2>/dev/null | grep -o ' 9 . 0x00000000 counter packets [0-9]*'; }
      before=$(count || true)
      read -r _ </dev/tcp/${PEER.address}/9
      [ "$(count || true)" = "$before" ] && echo "not counted" || echo counted`),
  required: ({ traffic_counters: setting }) =>
    setting !== "off" ? [/^counted$/, /^traffic-counters$/] : [/^not counted$/],
};

atFullLevel(() => describeConvergence(model));
