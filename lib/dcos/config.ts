/** The key of DC/OS's config.yaml that defines the overlays. */
export const OVERLAY_SECTION = "dcos_overlay_network";

/** The networking keys of DC/OS's config.yaml, each with the setting that replaces it. */
export const DCOS_EQUIVALENTS: ReadonlyMap<string, string> = new Map(
  Object.entries({
    dcos_l4lb_enable_ipv6: "l4lb_pool6",
    dcos_net_cluster_identity: "cluster_identity",
    dcos_net_rest_enable: "api_address",
    dcos_overlay_enable: "dcos_overlay",
    dcos_overlay_mtu: "overlay_mtu",
    [OVERLAY_SECTION]: "overlay_network_file",
    dns_bind_ip_blacklist: "dns_listen_exclude",
    dns_forward_zones: "dns_forward_zones",
    dns_search: "dns_search",
    ip_detect_public_filename: "dns_public_command",
    master_dns_bindall: "dns_listen_interface",
    mesos_dns_ip_sources: "mesos_dns_file",
    minuteman_max_named_ip: "l4lb_pool",
    minuteman_max_named_ip6: "l4lb_pool6",
    minuteman_min_named_ip: "l4lb_pool",
    minuteman_min_named_ip6: "l4lb_pool6",
    resolvers: "dns_upstreams",
  }),
);

/** Returns true if the document has a key that the DC/OS installer requires. */
export function hasInstallerKeys(document: object): boolean {
  return ["bootstrap_url", "master_discovery", "exhibitor_storage_backend"].some((key) => Object.hasOwn(document, key));
}

export const DCOS_VIP_POOL = "11.0.0.0-11.255.255.255";
