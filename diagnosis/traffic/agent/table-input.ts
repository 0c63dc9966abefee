import { release } from "node:os";
import type { Config } from "../../../agent/config/config.ts";
import { DEFAULT_ENCRYPTION_PORT } from "../../../cluster/definition/kinds/encryption.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { parseVipSettings } from "../../../cluster/networks/vip-pools.ts";
import type { RegisteredTask } from "../../../inventory/task.ts";
import type { Kernel, LinkAddress } from "../../../kernel/kernel.ts";
import { formatIp, hostPrefix, networkPrefix, overlaps, parseIp } from "../../../lib/address.ts";
import type { Changes } from "../../../lib/collections/delta.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { MIGRATED_GOSSIP_PORT } from "../../../lib/dcos/ports.ts";
import { isReleaseAtLeast } from "../../../lib/host/kernel-release.ts";
import type { HostClients, TableInput } from "../table.ts";

/** Upstream DNS, the Mesos master and agent, and Mesos-DNS. */
const QUERIED_PORTS = [53, 5050, 5051, 8123, 61_053];

const MIN_INET_NAT_KERNEL = [5, 2] as const;

/** Each change of the members rewrites the set of their addresses, which would stall the agent in a larger cluster. */
export const MAX_NODES_WITH_VISITORS = 1000;

const listClusterAddresses = memoLast((nodes: Cluster["nodes"], overlays: Cluster["overlays"]) => {
  if (nodes.length > MAX_NODES_WITH_VISITORS) return undefined;
  const ranges = overlays.flatMap(({ v4, v6 }) => [v4?.subnet, v6?.subnet]);
  const tunnels = nodes.slice(0, 1).flatMap(({ vtep }) => [vtep.ip, vtep.ip6].map((own) => own && networkPrefix(own)));
  const hosts = nodes.flatMap(({ address, address6 }) => [address, address6].map((ip) => ip && hostPrefix(ip)));
  return [...ranges, ...tunnels, ...hosts].filter((prefix) => prefix !== undefined);
});

/** Counts the tasks that decide which host processes are counted. */
export class TaskCounts {
  host = 0;
  withVips = 0;

  constructor(tasks: Iterable<RegisteredTask>) {
    for (const task of tasks) this.#add(task, 1);
  }

  change({ added, changed, removed }: Changes<RegisteredTask>): void {
    for (const { value } of added) this.#add(value, 1);
    for (const { value } of removed) this.#add(value, -1);
    for (const { before, after } of changed) {
      this.#add(before, -1);
      this.#add(after, 1);
    }
  }

  #add({ body }: RegisteredTask, count: 1 | -1): void {
    if (body.mode === "host") this.host += count;
    if (body.ports.some(({ vips }) => vips.length > 0)) this.withVips += count;
  }
}

/**
 * Counting slows down all traffic of the host, so it covers only the host processes that can belong to a service.
 * `translatesVips` is false if the packets of a connection do not reveal its virtual IP.
 */
export function chooseHostClients(config: Config, tasks: TaskCounts, translatesVips: boolean): HostClients {
  if (config.traffic_host_clients === "all" || config.l7 === "on" || tasks.host > 0) return "all";
  if (config.l4lb === "off" || tasks.withVips === 0)
    return isReleaseAtLeast(release(), MIN_INET_NAT_KERNEL) ? "none" : "vips";
  return translatesVips ? "vips" : "all";
}

/** Determines this node's clients and the agent's own traffic. `overlay` is undefined before the node has joined. */
export function computeTableInput(
  config: Config,
  kernel: Pick<Kernel, "addresses" | "link">,
  overlay: AppliedOverlay | undefined,
  hostClients: HostClients,
): TableInput {
  const { cluster, node } = overlay ?? {};
  const addresses = (overlay?.addresses ?? kernel.addresses()).filter(({ scope }) => scope === "global");
  const self = cluster?.nodes.find(({ name }) => name === node);
  const subnets = [...(self?.subnets.values() ?? [])].flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat());
  const statics = [...(cluster?.staticNodes ?? [])].flatMap(([ip, owner]) => (owner === node ? parseIp(ip) : []));
  // The bridge of a flat network has the range of all nodes, and a bridge with the node's address is an uplink.
  const ranges = (cluster?.overlays ?? []).flatMap(({ v4, v6 }) => [v4?.subnet ?? [], v6?.subnet ?? []].flat());
  const uplink = addresses.find(({ address }) => self !== undefined && formatIp(address.ip) === formatIp(self.address));
  const isOtherBridge = ({ dev, address }: LinkAddress): boolean =>
    dev !== uplink?.dev && !ranges.some((range) => overlaps(range, address)) && kernel.link(dev)?.kind === "bridge";
  const isSubnet = ({ address }: LinkAddress): boolean => address.length < hostPrefix(address.ip).length;
  const bridges = self === undefined ? [] : addresses.filter(isSubnet).filter(isOtherBridge);
  const vxlanPort = cluster?.port ?? config.vxlan_port;
  const tunnelPorts = [vxlanPort, overlay?.encryption?.port ?? DEFAULT_ENCRYPTION_PORT];
  return {
    containers: [...subnets, ...statics.map(hostPrefix), ...bridges.map(({ address }) => networkPrefix(address))],
    host: addresses.map(({ address }) => address.ip),
    cluster: cluster && self && listClusterAddresses(cluster.nodes, cluster.overlays),
    hostClients,
    vipPools: Object.values(parseVipSettings(config).pools).flatMap((pool) => pool ?? []),
    agentPorts: [...tunnelPorts, config.gossip_port, MIGRATED_GOSSIP_PORT, config.api_port, ...QUERIED_PORTS],
    vxlanPort,
    countsBytes: config.traffic_counters === "on",
  };
}
