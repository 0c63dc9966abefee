import { join } from "node:path";
import { TRAFFIC_TABLE } from "../../diagnosis/traffic/table.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { runIn, setRealFrames } from "../support/kernel/namespace-shell.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { runDockerContainer } from "../support/lab/docker.ts";
import { openShortFlow } from "../support/overlay/flow-cache/edge-lab.ts";
import { attachContainer } from "../support/policy/lab.ts";
import { type FlowPath, RawFlow } from "../support/traffic/raw-flow.ts";
import { PROBE_MS, retry, until } from "../support/wait.ts";

const VIP = "11.9.9.9";
/** The virtual IP forwards this many ports, starting at {@link FIRST_PORT}. */
const VIP_PORTS = 4;
export const FIRST_PORT = 6000;

/** Builds a minimal routed VXLAN overlay: two extra hosts on the underlay bridge, each with one container. */
const BARE_VXLAN_SCRIPT = `
for n in 1 2; do
  other=$((3 - n))
  for name in host$n box$n; do touch $name; unshare --net=$name true; done
  nsenter --net=underlay ip link add bare$n up master underlay type veth peer name eth0 netns $PWD/host$n
  nsenter --net=host$n sysctl -q net.ipv4.ip_forward=1
  nsenter --net=host$n ip -batch - <<END
link set eth0 up
address add 10.77.0.10$n/24 dev eth0
link add tunnel up mtu 1450 type vxlan id 7 remote 10.77.0.10$other dstport 4789 nolearning
address add 10.9.0.$n/24 dev tunnel
route add 10.9.$other.0/24 via 10.9.0.$other
link add boxes up type bridge
address add 10.9.$n.1/24 dev boxes
link add box up mtu 1450 master boxes type veth peer name eth0 mtu 1450 netns $PWD/box$n
END
  nsenter --net=box$n ip -batch - <<END
link set eth0 up
address add 10.9.$n.2/24 dev eth0
route add default via 10.9.$n.1
END
done`;

/** A path from a client to a server on another host. */
export interface TunnelPath extends Omit<FlowPath, "port"> {
  /** The hosts whose flow cache must carry long flows. */
  readonly cachingHosts: readonly Kernel[];
  /** The paths of the client's and the server's network namespaces. */
  readonly netns: readonly [client: string, server: string];
  /** 1 for the second of two paths that share a server. */
  readonly slot?: number;
  /** The wireguard-go processes on the path. */
  readonly pids?: readonly number[];
}

/**
 * `cache` has the default settings, and `vip` reaches the same server through a virtual IP. `off` and `direct` have
 * `flow_cache: off` and `direct_routing: on`. `hosts` connects the hosts of `bare` without a tunnel.
 * `uncounted` replaces `off` after {@link TunnelPaths.countOnlyOn}.
 */
export type PathName = "cache" | "vip" | "off" | "uncounted" | "direct" | "bare" | "docker" | "hosts";

/** Each path has its own pair of hosts, so that all paths exist at the same time and can be measured in turns. */
export class TunnelPaths {
  readonly #lab = new ClusterLab();
  readonly #swarm = new ClusterLab();

  async open(): Promise<Record<PathName, TunnelPath>> {
    const lab = this.#lab;
    await lab.up("--nodes", "6");
    for (const node of [3, 4]) await lab.reload(node, { flow_cache: "off" });
    for (const node of [5, 6]) await lab.reload(node, { direct_routing: "on" });
    const cache = { ...(await attachPair(lab, 1)), cachingHosts: [lab.host(1), lab.host(2)] };
    const [off, direct] = [await attachPair(lab, 3), await attachPair(lab, 5)];
    const ports = Array.from({ length: VIP_PORTS }, (_, index) => FIRST_PORT + index).flatMap((port) =>
      ["tcp", "udp"].map((protocol) => ({ container: port, protocol, vips: [`${VIP}:${port}`] })),
    );
    lab.setTasks(2, "bench", [{ name: "server", addresses: [cache.address], ports }]);
    const directory = join(lab.labs.root, "lab");
    await Bun.$`bash -ec ${BARE_VXLAN_SCRIPT}`.cwd(directory);
    const paths = {
      cache,
      vip: { ...cache, address: VIP },
      off,
      uncounted: { ...off, cachingHosts: [lab.host(3), lab.host(4)] },
      direct,
      bare: describePath(lab, `${directory}/box1`, `${directory}/box2`, "10.9.2.2"),
      hosts: describePath(lab, `${directory}/host1`, `${directory}/host2`, "10.77.0.102"),
      docker: await openDockerOverlay(this.#swarm),
    };
    for (const path of Object.values(paths)) {
      const flow = await retry(() => RawFlow.open("tcp", { ...path, port: FIRST_PORT }, PROBE_MS));
      if (path === cache) await flow.waitUntilCached(path.cachingHosts);
      flow.finish();
    }
    await this.#waitForDirectRoute(5, 6);
    await this.#waitForDirectRoute(6, 5);
    return paths;
  }

  /** Limits the frames between all hosts to 1,500 bytes. */
  async useRealFrames(): Promise<void> {
    const [lab, swarm] = [this.#lab, this.#swarm];
    for (const node of [1, 2, 3, 4, 5, 6]) await setRealFrames(lab.underlay, `n${node}`, lab.host(node), true);
    for (const node of [1, 2]) {
      await setRealFrames(swarm.underlay, `n${node}`, swarm.host(node), true);
      await setRealFrames(lab.underlay, `bare${node}`, lab.kernelAt(join(lab.labs.root, "lab", `host${node}`)), true);
    }
  }

  /** Enables the flow cache on the paths `cache` and `uncounted`, and the traffic counters on only one of them. */
  async countOnlyOn({ cachingHosts }: TunnelPath): Promise<void> {
    for (const node of [1, 2, 3, 4]) {
      const host = this.#lab.host(node);
      const counts = cachingHosts.includes(host);
      await this.#lab.reload(node, { flow_cache: "auto", traffic_counters: counts ? "on" : "off" });
      const readTables = () => runIn(host, "nft list tables");
      await until(async () => (await readTables()).includes(TRAFFIC_TABLE) === counts, readTables);
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.#lab.close(), this.#swarm.close()]);
  }

  async #waitForDirectRoute(node: number, peer: number): Promise<void> {
    const readRoutes = () => runIn(this.#lab.host(node), "ip -4 route show table all dev eth0");
    await until(async () => (await readRoutes()).includes(` via 10.77.0.${peer} `), readRoutes);
  }
}

export function describePath(lab: ClusterLab, client: string, server: string, address: string): TunnelPath {
  const kernels = { client: lab.kernelAt(client), server: lab.kernelAt(server) };
  return { ...kernels, address, cachingHosts: [], netns: [client, server] };
}

/** Attaches a CNI container to this node and to the next one. */
export async function attachPair(lab: ClusterLab, node: number): Promise<TunnelPath> {
  const [client, server] = [await attachContainer(lab, node), await attachContainer(lab, node + 1)];
  return describePath(lab, client.netns, server.netns, server.addresses[0] ?? "");
}

/** Creates a two-node Docker swarm, then removes dcos-net from both hosts. */
export async function openDockerOverlay(lab: ClusterLab): Promise<TunnelPath> {
  const docker = async (host: number, ...args: string[]) => (await lab.onHost(host, "docker", ...args)).trim();
  await lab.up("--nodes", "2", "--docker");
  await docker(1, "swarm", "init", "--advertise-addr", "10.77.0.1");
  await docker(2, "swarm", "join", "--token", await docker(1, "swarm", "join-token", "-q", "worker"), "10.77.0.1");
  await docker(1, "network", "create", "--driver", "overlay", "--attachable", "--subnet", "10.8.0.0/24", "baseline");
  const container = (host: number) =>
    runDockerContainer(lab, host, "--network", "baseline", "--ip", `10.8.0.10${host}`);
  const path = describePath(lab, await container(1), await container(2), "10.8.0.102");
  await removeAgents(lab);
  return path;
}

/** Leaves the lab's two hosts with only Docker. */
export async function removeAgents(lab: ClusterLab): Promise<void> {
  for (const host of [1, 2]) {
    await lab.signal(host, "SIGTERM");
    await lab.onHost(host, "dcos-net", "cleanup", "--cni-bin-dir", lab.path(host, "none"));
    // The cleanup keeps this table for as long as the host forwards packets.
    await runIn(lab.host(host), "nft 'add table ip dcos_transit; delete table ip dcos_transit'");
  }
}

/** Runs a Docker container once its host has the network. Returns the path of its network namespace. */
export async function runOnNetwork(lab: ClusterLab, node: number, network: string): Promise<string> {
  await retry(() => lab.onHost(node, "docker", "network", "inspect", network));
  return runDockerContainer(lab, node, "--network", network);
}

/** Returns the path between two containers, given their network namespaces. */
export async function connectContainers(lab: ClusterLab, client: string, server: string): Promise<TunnelPath> {
  const [link] = JSON.parse(await runIn(lab.kernelAt(server), "ip -j -4 address show dev eth0"));
  return describePath(lab, client, server, link.addr_info[0].local);
}

/** Returns the path once the flow caches of these nodes carry its new connections. */
export async function waitForEdge(lab: ClusterLab, path: TunnelPath, nodes = [1, 2]): Promise<TunnelPath> {
  const [flowPath, hosts] = [{ ...path, port: FIRST_PORT }, nodes.map((node) => lab.host(node))];
  await retry(() => RawFlow.open("tcp", flowPath, PROBE_MS).finish());
  (await openShortFlow(lab, "tcp", flowPath, hosts)).finish();
  return path;
}

/** Returns a policy that selects a network's tasks, and admits only their traffic. */
export function admitWithin(network: string) {
  return { name: network, tasks: { network }, ingress: [{ from: [{ network }] }] };
}
