import type { RetiredSettings } from "../agent/config/retired.ts";

/** The value of `lan_clients` that replaces an open LAN. */
export const ALL_SUBNETS = "0.0.0.0/0,::/0";

/** An agent starts with these keys in its file, and `status` reports the values that it cannot follow. */
export const RETIRED_SETTINGS: RetiredSettings = {
  api_proxy_routes: {
    harmless: ["daemon"],
    behavior: "on a host migrated from DC/OS, a proxy reaches only the daemon's routes",
    replacement: "add the proxy's hostname to api_names",
  },
  blocked_services: {
    harmless: ["ignore"],
    behavior: "a connection that isolation refuses is not a finding",
    replacement: "look for refusals with `dcos-net trace`",
  },
  change_majority: {
    harmless: ["required"],
    behavior: "a cluster-wide change needs a majority of the nodes",
    replacement: "forget the nodes that are lost, or pass --force to the change",
  },
  dns_cache_bytes: { harmless: ["67108864"], behavior: "the cache of upstream responses holds up to 64 MiB" },
  dns_reverse_name: {
    harmless: ["instance"],
    behavior: "a reverse lookup returns the task's own name",
    replacement: "update the allow lists that expect the name which its replicas share",
  },
  docker_address_order: {
    harmless: ["stable"],
    behavior: "the dcos IPAM driver allocates from the top of a range",
    replacement: "keep static addresses out of the network's --ip-range",
  },
  docker_internal_services: {
    harmless: ["on"],
    behavior: "containers on internal networks reach cluster names, and their own and shared virtual IPs",
  },
  flow_cache_qdisc: {
    harmless: ["on"],
    behavior: "the flow cache also runs on Linux 5.15 to 6.5",
    replacement: "set flow_cache to off",
  },
  health_scope: {
    harmless: ["network"],
    behavior: "a failing application does not make its node unhealthy",
    replacement: "alert on dcos_net_application_findings",
  },
  isolation_reject: { harmless: ["reset"], behavior: "an isolated overlay refuses TCP connections with a reset" },
  isolation_vips: {
    harmless: ["all"],
    behavior: "virtual IPs lead out of an isolated overlay with every data plane",
    replacement: "restrict the containers with an egress policy",
  },
  keep_disabled: {
    harmless: [""],
    behavior: "the agent removes the resources of a feature that is off",
    replacement: "turn on the features that you use",
  },
  kernel_poll_ms: { behavior: "the agent checks the kernel for changes at its own intervals" },
  l4lb_cni_dns: {
    harmless: ["on"],
    behavior: "the dcos-l4lb plugin adds a DNS interface if its configuration has a delegate",
    replacement: 'add "spartan": {"enable": false} to the CNI configuration',
  },
  l7_application_ids: {
    harmless: ["marathon"],
    behavior: "l7_application_port serves only Marathon applications",
    replacement: "give other services a hostname or a service port",
  },
  l7_check_timing: { harmless: ["frequent"], behavior: "HAProxy repeats a health check at least every 5 seconds" },
  l7_forwarded_headers: {
    harmless: ["trusted"],
    behavior: "only trusted proxies can pass X-Forwarded-*, Forwarded and X-Real-IP headers",
    replacement: "list your proxies in l7_trusted_proxies",
  },
  l7_group_label: {
    harmless: ["optional"],
    behavior: "outside Mesos, a hostname label without a group label selects the group external",
    replacement: "label the other containers with HAPROXY_0_ENABLED=false",
  },
  l7_ignore: {
    harmless: [""],
    behavior: "the load balancer applies all labels, pool fields and certificate files",
    replacement:
      "delete the input that must not apply, which `dcos-net l7 ls` of the previous release marks as ignored",
  },
  l7_pool_errors: {
    harmless: ["fail"],
    behavior: "a pool command fails if a port is in use, or if a node or backend fails",
    replacement: "pass --force to store a definition whose port is in use",
  },
  l7_proxy_names: {
    harmless: ["qualified"],
    behavior: "names in HAProxy's statistics include :frontend and a pod's container",
    replacement: "update the dashboards that select these names",
  },
  l7_standalone_defaults: {
    harmless: ["marathon-lb"],
    behavior: "`l7 marathon-lb` follows the defaults of marathon-lb",
    replacement: "set l7_templates, l7_drain_ms and l7_max_old_workers, and remove unwanted global templates",
  },
  lan_access: {
    harmless: ["closed"],
    behavior: "other machines reach only published ports, unless lan_clients lists them",
    replacement: "set lan_clients to the subnets that need more access",
  },
  nodes_poll_ms: { behavior: "the agent checks the nodes file every second" },
  protect_nat: { behavior: "protect_tables also keeps NAT connections open" },
  resync_ms: { behavior: "a full pass runs at least every 30 seconds" },
  secret_passphrase: { behavior: "a new secret that starts with scrypt: is a passphrase, and no key has changed" },
  short_names: {
    harmless: ["on"],
    behavior: "containers on overlays resolve container and cluster names",
    replacement: "give a container --dns for other servers, or set mesos_task_dns to off",
  },
  shortcut: {
    harmless: ["on"],
    behavior: "the flow cache forwards the traffic within a network once nftables has accepted it",
    replacement: "set flow_cache to off",
  },
  tunnel_masquerade: {
    harmless: ["off"],
    behavior: "containers keep their address when they connect to another node through the tunnel",
    replacement: "add the containers' ranges to the allow lists that have the tunnel's range",
  },
  vxlan_notrack: {
    harmless: ["auto"],
    behavior: "VXLAN packets are tracked only if the host's firewall may need their state",
  },
};

/** Returns true for an entry of `join_defaults` that a preset used to write, and that is now a default. */
export function isObsoleteDefault(entry: string): boolean {
  return entry === "l7_application_port=0" || Object.hasOwn(RETIRED_SETTINGS, entry.replace(/=.*/, ""));
}
