import type { Level } from "../../lib/log.ts";
import { choice, integer, list, path, text } from "./kinds.ts";

/** A master can become the leader and allocate subnets. An agent runs containers. */
export type Role = "master" | "agent";
export const ROLES: readonly Role[] = ["master", "agent"];
const LEVELS: readonly Level[] = ["debug", "info", "warn", "error"];

export const NODE_SETTINGS = {
  node: text("", "Node name. Must match the nodes file in a static cluster. If empty, the hostname is used."),
  role: choice(ROLES, "agent", {
    doc:
      "Node role. A `master` can become the leader and allocate subnets, and `agent` means a node that is not " +
      "a master. `node promote` and `node demote` override this setting.",
    hazard: "bypasses the checks of `dcos-net node promote` and `dcos-net node demote`",
  }),
  log_level: choice(LEVELS, "info", {
    doc: "Minimum log level: debug, info, warn or error.",
    scope: "cluster-default",
  }),
  run_dir: path("/run/dcos-net", {
    doc:
      "Directory for the agent's status and lock files, which need not survive a reboot. Only one agent can " +
      "use it.",
    hazard: "hides the running containers' records from the agent",
  }),
  state_dir: path("/var/lib/dcos-net", {
    doc: "Directory for the node ID, the identity key and the saved cluster state. Must survive a reboot.",
    hazard: "gives this node a new identity unless you have copied the directory",
  }),
  api_address: text("127.0.0.1", "HTTP API listen address. If empty, the API is disabled."),
  api_port: integer(62_080, "port", 1, 65_535, "HTTP API port."),
  lab_dir: path("/run/dcos-net/lab", {
    doc: "Directory for dcos-net lab clusters, which do not survive a reboot.",
    reload: "live",
  }),
  cni_dir: path("/etc/cni/net.d", {
    doc:
      "Directory for generated CNI files: <overlay>.conf for Mesos and <overlay>-net.conflist for other " +
      "runtimes. DC/OS uses /opt/mesosphere/etc/dcos/network/cni.",
    file: { keys: ["cniVersion"], what: "a CNI configuration", remedy: "move it to cni_dir" },
  }),
  data_dir: path("/var/lib/cni/networks", {
    doc:
      "Directory for address leases, compatible with the reference host-local plugin. DC/OS uses " +
      "/var/run/dcos/cni/networks.",
    hazard: "loses the address leases of running containers",
  }),
  api_names: list("", 4000, {
    doc:
      "Hostnames that the HTTP API accepts in the Host header, in addition to IP addresses and localhost. To " +
      "reach the web UI and all routes through DC/OS Admin Router, list the cluster's hostname.",
    reload: "live",
  }),
  api_users: list("", 4000, {
    doc: "User names or IDs that may make changes through the HTTP API, in addition to root.",
    reload: "live",
  }),
  api_remote_changes: choice(["yes", "no"], "no", {
    doc: "Accept HTTP API changes from proxies and other hosts.",
    reload: "live",
  }),
  protect_tables: choice(["on", "off"], "on", {
    doc: "Keep open NAT connections (Linux 5.12), and isolation and policies (Linux 6.9), through firewall reloads.",
    reload: "live",
  }),
};
