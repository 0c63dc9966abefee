import { choice, integer, list, listOf, optionalPath, path, text } from "./kinds.ts";

/** Node discovery, authentication and subnet allocation settings. */
export const CLUSTER_SETTINGS = {
  nodes_file: path("/etc/dcos-net/nodes.json", {
    doc: "File that defines the nodes and overlays of a static cluster.",
    file: {
      keys: ["nodes"],
      what: "a nodes file",
      remedy: "use it with the nodes_file setting or `dcos-net agent --nodes`",
    },
  }),
  cluster_secret_file: optionalPath({
    doc:
      "Cluster secret file: at least 16 bytes, readable only by root. If set, the node finds its peers by " +
      "gossip and ignores nodes_file. Adding or removing this setting needs a restart.",
    reload: "live",
    // Adding or removing the secret switches between gossip and a static cluster.
    fixedPart: (config: { cluster_secret_file: string }) => config.cluster_secret_file === "",
    hazard: "disconnects this node unless the file has the cluster's secret",
  }),
  old_cluster_secret_file: optionalPath({
    doc: "File with a second secret to accept during secret rotation, if the file exists.",
    reload: "live",
  }),
  cluster_identity: text("", {
    doc:
      "Optional cluster name. Nodes with a different or missing name are rejected. Instead of the DC/OS value " +
      "`true`, set the same name on all nodes.",
    hazard: "disconnects this node from all nodes that have another value",
  }),
  join: list("", 4000, {
    doc:
      "Nodes to join through, usually the masters, as HOST[:PORT] with an IP address or hostname. The default " +
      "port is gossip_port. A host migrated from DC/OS finds the DC/OS masters without this setting.",
    reload: "live",
  }),
  advertise_address: text(
    "",
    "IPv4 or IPv6 address that other nodes connect to. If empty, the source address of the route to them is used.",
  ),
  gossip_address: text("0.0.0.0", "Gossip listen address (UDP and TCP)."),
  gossip_port: integer(62_501, "port", 1, 65_535, {
    doc: "Gossip port (UDP and TCP).",
    hazard: "also changes the port on which this node contacts the addresses in join",
  }),
  overlay_network_file: optionalPath({
    doc: "Masters only. A DC/OS configuration, or its dcos_overlay_network. If empty, a new cluster gets private ranges.",
    file: { keys: ["overlays"], what: "a list of overlays" },
    reload: "live",
  }),
  overlay_subnets: choice(
    ["by-role", "yes", "no"],
    "by-role",
    "Whether this node gets container subnets. With `by-role`, masters get none, but a node that later " +
      "becomes a master keeps its subnets.",
  ),
  overlay_store: text(
    "file",
    {
      doc:
        "Masters only. Allocation store: `file` for a single master, or an `etcd://` or `zk://` URL; " +
        "`store move` overrides it. On a migrated host, `zk-1.zk` to `zk-5.zk` stand for the DC/OS masters.",
      hazard: "does not move the allocations, as `dcos-net store move` does",
    },
    4000,
  ),
  overlay_mtu: integer(0, "bytes", 0, 65_535, {
    doc:
      "MTU of bridges and containers; 0 derives it from the host's interface. A change also applies to running " +
      "containers, which keep at least 1280 so that they do not lose their IPv6 addresses.",
    scope: "cluster-default",
  }),
  vxlan_vni: integer(1024, "number", 1, 16_777_215, {
    doc:
      "VXLAN network identifier. Must match on all nodes. A change has the same effects as a change of " +
      "vxlan_port.",
    scope: "cluster",
    inDcosMode: { values: [1024], reason: "DC/OS supports no other value" },
  }),
  vxlan_port: integer(64_000, "port", 1, 65_535, {
    doc:
      "VXLAN UDP port, which must match on all nodes. Before you change it, open the new port in your " +
      "firewalls. A change needs a leader, and drops packets until both ends of a tunnel have applied it.",
    scope: "cluster",
    inDcosMode: { values: [64_000], reason: "DC/OS supports no other value" },
  }),
  behind_nat: choice(
    ["yes", "no"],
    "no",
    "Whether a NAT router hides this node from other nodes. Requires the encryption mode `required`. `join` " +
      "detects it.",
  ),
  public_address: text(
    "",
    "Address or hostname that forwards the cluster's ports to this node, as with 1:1 NAT. Implies behind_nat.",
  ),
  join_defaults: listOf(
    "entries such as docker=on",
    /^\w+=[!-~]*$/,
    "Settings that a host adopts if it joins through this node, as KEY=VALUE,.... `init --preset` sets it. " +
      "Only the presets' settings for every node are accepted, and `{address}` stands for the new host.",
  ),
};
