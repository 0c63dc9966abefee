import { choice, integer, list, optionalPath, path, type Setting, text } from "../../agent/config/kinds.ts";
import { isNetwork, type Prefix, tryParsePrefix } from "../../lib/address.ts";
import { splitWords } from "../../lib/words.ts";

/** Parses the `network_pool` setting. Returns undefined if an entry is not a subnet. */
export function parseNetworkPool(value: string): Prefix[] | undefined {
  const ranges = splitWords(value).map(tryParsePrefix);
  return ranges.every((range): range is Prefix => range !== undefined && isNetwork(range)) ? ranges : undefined;
}

export function subnetList(doc: string): Setting<string> {
  const setting = list("", doc, 1000);
  return {
    ...setting,
    article: "a",
    type: "list of subnets such as 10.64.0.0/12, or empty",
    accept(value) {
      const accepted = setting.accept(value);
      return accepted === undefined || parseNetworkPool(accepted) === undefined ? undefined : accepted;
    },
  };
}

/** Overlay network and CNI settings. */
export const OVERLAY_SETTINGS = {
  cni_dir: path(
    "/etc/cni/net.d",
    "Directory for generated CNI files: <overlay>.conf for Mesos and <overlay>-net.conflist for other runtimes.",
  ),
  cni_log_file: path(
    "/var/log/dcos-net/cni.log",
    "CNI call log in which the agent looks for failed ADD calls. Must match dcosNet.logFile if your networks set it.",
  ),
  cni_server: choice(
    ["on", "off"],
    "on",
    "Handle CNI plugin calls in a persistent process, which is faster than starting one per call.",
  ),
  data_dir: path(
    "/var/lib/cni/networks",
    "Directory for address leases, compatible with the reference host-local plugin.",
  ),
  overlay_network_file: optionalPath(
    "Masters only. Overlay definitions in dcos_overlay_network JSON format. If empty, the DC/OS defaults apply.",
  ),
  network_pool: subnetList(
    "Subnets from which new networks get their ranges. If empty, any free private range is used.",
  ),
  overlay_subnets: choice(
    ["by-role", "yes", "no"],
    "by-role",
    "Whether this node gets container subnets: yes, no or by-role (agents do, masters do not).",
  ),
  overlay_store: text(
    "file",
    "Masters only. Allocation store: file for a single master, or zk://[user:password@]host:port,.../path.",
    4000,
  ),
  overlay_mtu: integer(0, "bytes", 0, 65_535, "MTU of bridges and containers. 0 derives it from the underlay link."),
  vxlan_vni: integer(1024, "number", 1, 16_777_215, "VXLAN network identifier. Must match on all nodes."),
  vxlan_port: integer(64_000, "port", 1, 65_535, "VXLAN UDP port. Must match on all nodes."),
  vxlan_filter: choice(
    ["auto", "on", "off"],
    "auto",
    "Accept VXLAN only from members. auto filters if a network is isolated or all members announce their addresses.",
  ),
  vxlan_extra_sources: subnetList("Subnets from which VXLAN is accepted in addition to the members' addresses."),
  flow_cache: choice(
    ["auto", "off"],
    "auto",
    "Forward busy connections between nodes with eBPF. auto does so if a trial with real traffic succeeds.",
  ),
  flow_cache_qdisc: choice(
    ["on", "off"],
    "off",
    "Run the flow cache on kernels before 6.6, where each link drops its output for about 2 ms when it gets a qdisc.",
  ),
  direct_routing: choice(
    ["on", "off"],
    "off",
    "Route open networks without VXLAN to peers on the same segment that have this setting, while probes succeed.",
  ),
  isolation_reject: choice(
    ["reset", "icmp"],
    "reset",
    "How isolated overlays refuse new TCP connections: reset, or icmp for an ICMP error.",
  ),
  isolation_vips: choice(
    ["all", "nftables"],
    "all",
    "Data planes whose virtual IPs lead out of an isolated overlay: all or nftables.",
  ),
  blocked_services: choice(
    ["ignore", "fail"],
    "ignore",
    "Whether status fails if isolation or a reserved address blocks a service that 0.1.0 allowed: ignore or fail.",
  ),
  protect_tables: choice(
    ["on", "off"],
    "on",
    "Keep other programs from changing or flushing the isolation rules while the agent runs. Needs Linux 6.9.",
  ),
} as const satisfies Readonly<Record<string, Setting>>;
