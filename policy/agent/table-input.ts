import type { Config } from "../../agent/config/config.ts";
import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import { listDnsAddresses } from "../../cluster/networks/name-servers.ts";
import { findProjectBroadcast, listRanges } from "../../cluster/networks/ranges.ts";
import { bridgeName } from "../../cluster/networks/subnet.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { halves, type Ip, offsetIp, parseIp } from "../../lib/address.ts";
import { findMesosAgentPort, type MesosAgentSettings } from "../../lib/dcos/mesos-agent-port.ts";
import { placeCanary } from "../../overlay/canary.ts";
import { selectRanges } from "../../overlay/direct/ranges.ts";
import { listTunnelDevices } from "../../overlay/tunnel-devices.ts";
import type { NodeAddresses, Site } from "../table/site.ts";

/** The cluster as the policy compiler needs it. */
export interface Topology {
  readonly site: Site;
  readonly nodes: ReadonlyMap<string, NodeAddresses>;
}

/** Reuses the objects of `previous` that have not changed, so that the compiler skips them. */
export function describeTopology(
  cluster: Cluster,
  self: string,
  config: Pick<Config, "dns_addresses"> & Partial<Pick<Config, "direct_routing">> & MesosAgentSettings,
  previous: Topology | undefined,
  hasIpvs = false,
): Topology {
  const own = cluster.nodes.find(({ name }) => name === self);
  const canary = own && placeCanary(cluster, own);
  const direct = own && config.direct_routing === "on" ? selectRanges(cluster.overlays, own).ranges : [];
  const site: Site = {
    node: self,
    networks: describeNetworks(cluster),
    tunnels: listTunnelDevices(cluster.vni),
    hasIpvs,
    dns: listDnsAddresses(config),
    mesosAgent: findMesosAgentPort(config),
    canary: [canary?.v4, canary?.v6, ...direct.map(({ probe }) => probe)].filter((ip) => ip !== undefined),
  };
  const nodes = cluster.nodes.map(
    (node) => [node.name, reuse(previous?.nodes.get(node.name), describeNode(cluster, node))] as const,
  );
  return { site: reuse(previous?.site, site), nodes: new Map(nodes) };
}

export function describeNetworks({ overlays }: Cluster): Site["networks"] {
  return overlays.map((overlay) => ({
    name: overlay.name,
    bridges: [bridgeName("m", overlay.name), bridgeName("d", overlay.name)],
    ranges: listRanges([overlay]),
    broadcast: findProjectBroadcast(overlay),
  }));
}

function reuse<T>(previous: T | undefined, next: T): T {
  return previous !== undefined && Bun.deepEquals(previous, next) ? previous : next;
}

function describeNode({ overlays }: Cluster, { address, address6, vtep, subnets }: ClusterNode): NodeAddresses {
  const gateways = overlays.flatMap(({ name, gateway }): Ip[] => {
    if (gateway !== undefined) return [parseIp(gateway)];
    const { v4, v6 } = subnets.get(name) ?? {};
    // The CNI bridge and the Docker bridge each have the first address of one half of the subnet.
    return [v4, v6].flatMap((subnet) => (subnet ? halves(subnet) : [])).flatMap(({ ip }) => offsetIp(ip, 1) ?? []);
  });
  return { own: [address, address6, vtep.ip.ip, vtep.ip6?.ip].filter((ip) => ip !== undefined), gateways };
}

/** The IPVS data plane enables this setting before it adds a service, and its services can outlive the agent. */
export function detectIpvs(kernel: Kernel): boolean {
  return kernel.sysctl("net/ipv4/vs/conntrack") === "1";
}
