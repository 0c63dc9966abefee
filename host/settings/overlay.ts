import { choice, integer, optionalPath, path, type Setting, text } from "./kinds.ts";

/** Overlay network and CNI settings. */
export const OVERLAY_SETTINGS = {
  cni_dir: path(
    "/etc/cni/net.d",
    "Directory for generated CNI files: <overlay>.conf for Mesos and <overlay>-net.conflist for other runtimes.",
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
} as const satisfies Readonly<Record<string, Setting>>;
