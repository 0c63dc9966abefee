import type { Key } from "../host/config.ts";
import type { DcosNode } from "./dcos-node.ts";

/** Files that the agent reads after the migration. */
export const AGENT_PATHS = {
  secret: "/etc/dcos-net/secret",
  network: "/etc/dcos-net/overlay-network.json",
  token: "/etc/dcos-net/mesos-token",
} as const;

export type GivenSettings = Partial<Readonly<Record<Key, string | number>>>;

/**
 * Translates the DC/OS configuration into agent settings. The operator's existing settings take precedence. Set `ipvs`
 * if DC/OS has active IPVS services, so that the agent adopts them without breaking connections.
 */
export function buildMigratedSettings(node: DcosNode, ipvs: boolean, given: GivenSettings): GivenSettings {
  const { role, address, masters, overlay, dns, token, caFile } = node;
  const scheme = node.tls ? "https" : "http";
  const otherMasters = masters.filter((master) => master !== address);
  const zones = Object.entries(dns.forwardZones).map(([zone, servers]) => `${zone}=${servers.join(",")}`);
  return {
    role,
    cluster_secret_file: AGENT_PATHS.secret,
    join: otherMasters.join(","),
    advertise_address: address,
    cni_dir: overlay.cniDir,
    data_dir: overlay.leases,
    overlay_mtu: overlay.mtu,
    // Disable the Docker driver, because Docker already has its own network for each overlay, with containers attached.
    docker: "off",
    // Nodes that are not masters use the store only before they migrate, to check that a master has been migrated.
    overlay_store: `zk://${masters.map((master) => `${master}:2181`).join(",")}/dcos-net`,
    ...(role === "master"
      ? {
          overlay_network_file: AGENT_PATHS.network,
          mesos_master: masters.map((master) => `${scheme}://${master}:5050`).join(","),
        }
      : { mesos_agent: `${scheme}://${address}:5051` }),
    ...(token === undefined ? {} : { mesos_token_file: AGENT_PATHS.token }),
    ...(node.tls && caFile !== undefined ? { mesos_ca_file: caFile } : {}),
    ...(dns.upstreams.length === 0 ? {} : { dns_upstreams: dns.upstreams.join(",") }),
    ...(zones.length === 0 ? {} : { dns_forward_zones: zones.join(" ") }),
    ...(dns.listensOnAllAddresses ? { dns_listen: address } : {}),
    ...(ipvs ? { l4lb: "ipvs" } : {}),
    ...(node.vipPool === undefined ? {} : { l4lb_pool: node.vipPool }),
    ...given,
  };
}
