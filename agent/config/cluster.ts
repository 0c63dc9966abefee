import { choice, integer, list, optionalPath, path, type Setting, text } from "./kinds.ts";

/** Node discovery and authentication settings. */
export const CLUSTER_SETTINGS = {
  nodes_file: path("/etc/dcos-net/nodes.json", "File that defines the nodes and overlays of a static cluster."),
  nodes_poll_ms: integer(1000, "ms", 100, 60_000, "Interval between checks for changes to the nodes file."),
  cluster_secret_file: optionalPath(
    "Cluster secret file: at least 16 bytes, readable only by root. If set, gossip replaces nodes_file.",
  ),
  old_cluster_secret_file: optionalPath(
    "File with a second secret to accept during secret rotation, if the file exists.",
  ),
  secret_passphrase: choice(
    ["on", "off"],
    "on",
    "Treat a secret that starts with `scrypt:` as a passphrase. With such a secret, must match on all nodes.",
  ),
  cluster_identity: text("", "Optional cluster name. Nodes with a different or missing name are rejected."),
  join: list(
    "",
    "Nodes to join through, usually the masters, as HOST[:PORT] with an IP address or hostname. The default port is gossip_port.",
    4000,
  ),
  advertise_address: text(
    "",
    "IPv4 or IPv6 address that other nodes connect to. If empty, the source address of the route to them is used.",
  ),
  gossip_address: text("0.0.0.0", "Gossip listen address (UDP and TCP)."),
  gossip_port: integer(62_501, "port", 1, 65_535, "Gossip port (UDP and TCP)."),
} as const satisfies Readonly<Record<string, Setting>>;
