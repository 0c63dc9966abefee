import { hasDcosMasters } from "../../cluster/settings.ts";
import type { Config, Key } from "../config.ts";

export type ReloadClass = "live" | "restart";

/**
 * Specifies when a change of each setting takes effect. Every feature that uses a `live` setting must either read the
 * setting at the time of use or apply it in its `reload` hook.
 */
export const RELOAD_CLASSES: Readonly<Record<Key, ReloadClass>> = {
  node: "restart",
  role: "restart",
  log_level: "live",
  run_dir: "restart",
  state_dir: "restart",
  kernel_poll_ms: "restart",
  resync_ms: "restart",
  api_address: "restart",
  api_port: "restart",
  api_names: "live",
  api_users: "live",
  api_remote_changes: "live",
  keep_disabled: "restart",
  host_firewall: "restart",
  traffic_counters: "live",
  canary: "live",
  lab_dir: "live",
  nodes_file: "restart",
  nodes_poll_ms: "restart",
  cluster_secret_file: "live",
  old_cluster_secret_file: "live",
  secret_passphrase: "restart",
  cluster_identity: "restart",
  join: "live",
  advertise_address: "restart",
  gossip_address: "restart",
  gossip_port: "restart",
  cni_dir: "restart",
  cni_log_file: "restart",
  cni_server: "restart",
  data_dir: "restart",
  overlay_network_file: "live",
  network_pool: "live",
  overlay_subnets: "restart",
  overlay_store: "restart",
  overlay_mtu: "live",
  vxlan_vni: "live",
  vxlan_port: "live",
  direct_routing: "live",
  vxlan_filter: "live",
  vxlan_extra_sources: "live",
  flow_cache: "live",
  protect_tables: "live",
  docker: "restart",
  docker_tasks: "restart",
  docker_internal_services: "restart",
  docker_address_order: "restart",
  docker_socket: "restart",
  docker_plugin_socket: "restart",
  docker_dir: "restart",
  task_dir: "restart",
  mesos_agent: "restart",
  mesos_master: "restart",
  mesos_scheme: "restart",
  mesos_ca_file: "restart",
  mesos_verify: "restart",
  mesos_token_file: "restart",
  mesos_cert_file: "restart",
  mesos_key_file: "restart",
  l4lb: "restart",
  l4lb_pool: "live",
  l4lb_pool6: "live",
  l4lb_label_ranges: "live",
  l4lb_drain_ms: "restart",
  l4lb_cgroup: "restart",
  l4lb_bpf_dir: "restart",
  l4lb_cni_dns: "restart",
  l4lb_cni_dir: "restart",
  l7: "restart",
  l7_groups: "restart",
  l7_marathon: "restart",
  l7_marathon_credentials_file: "restart",
  l7_marathon_ca_file: "restart",
  l7_strict: "restart",
  l7_templates: "restart",
  l7_error_pages: "restart",
  l7_http_port: "restart",
  l7_https_port: "restart",
  l7_application_port: "restart",
  l7_statistics: "restart",
  l7_health_check: "restart",
  l7_trusted_proxies: "restart",
  l7_proxy_protocol: "restart",
  l7_drain_ms: "restart",
  l7_max_old_workers: "restart",
  l7_pool_roles: "restart",
  l7_pool_attributes: "restart",
  l7_certificates: "restart",
  l7_client_authorities: "restart",
  l7_acme: "restart",
  l7_acme_names: "restart",
  l7_acme_email: "restart",
  l7_acme_eab_key_id: "restart",
  l7_acme_eab_key_file: "restart",
  l7_acme_authorities: "restart",
  l7_admin_router: "restart",
  l7_admin_router_address: "restart",
  l7_admin_router_port: "restart",
  l7_admin_router_http_port: "restart",
  l7_admin_router_authorities: "restart",
  l7_admin_router_master_name: "restart",
  l7_admin_router_master_port: "restart",
  l7_haproxy: "restart",
  dns: "restart",
  dns_addresses: "restart",
  dns_device: "restart",
  dns_listen: "restart",
  dns_listen_interface: "restart",
  dns_listen_exclude: "restart",
  dns_port: "restart",
  dns_workers: "restart",
  dns_upstreams: "live",
  dns_forward_zones: "live",
  dns_cache_bytes: "restart",
  dns_resolv_conf: "restart",
  dns_resolved: "restart",
  dns_aliases: "restart",
  dns_public_addresses: "restart",
  dns_public_command: "restart",
  dns_cluster_id: "restart",
  dns_search: "restart",
  short_names: "restart",
  mesos_dns: "restart",
  mesos_dns_file: "restart",
  dns_notrack: "restart",
  migration_mode: "restart",
  dcos_masters: "live",
  dcos_exhibitor: "live",
  dcos_publisher: "live",
  dcos_ipset: "restart",
  dcos_overlay: "restart",
  dcos_plugin_dir: "restart",
};

function listReverseZones(forwardZones: string): string {
  const zones = forwardZones
    .toLowerCase()
    .split(/\s+/)
    .map((entry) => entry.replace(/\.?=.*/, ""));
  return zones
    .filter((zone) => `.${zone}`.endsWith(".arpa"))
    .sort()
    .join();
}

/** Returns true if a running agent cannot change the setting from its `running` value to its `next` value. */
export function needsRestart(key: Key, running: Config, next: Config): boolean {
  // Adding or removing the secret switches between gossip and a static cluster.
  if (key === "cluster_secret_file") return (running[key] === "") !== (next[key] === "");
  // The list of masters can change, but a running agent cannot start or stop following DC/OS.
  if (key === "dcos_masters" || key === "dcos_exhibitor") return hasDcosMasters(running) !== hasDcosMasters(next);
  // Forwarded reverse zones determine which zones the DNS server creates when it starts.
  if (key === "dns_forward_zones") return listReverseZones(running[key]) !== listReverseZones(next[key]);
  return RELOAD_CLASSES[key] === "restart";
}
