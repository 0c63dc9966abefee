import { expect } from "chai";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { parseIp } from "../../../../lib/address.ts";
import type { NetworksReport } from "../../../../overlay/flow-cache/report.ts";
import { runIn } from "../../kernel/namespace-shell.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { countRouted, type FlowPath, RawFlow } from "../../traffic/raw-flow.ts";
import type { Protocol } from "../../traffic/raw-socket.ts";
import { retry } from "../../wait.ts";

export const PROTOCOLS: readonly Protocol[] = ["tcp", "udp"];

export async function waitForNetworks(
  lab: ClusterLab,
  expected: Partial<NetworksReport>,
  nodes: readonly number[] = lab.hosts,
): Promise<void> {
  for (const node of nodes)
    await retry(() => expect(lab.agentStatus(node).shortcut, `n${node}`).to.deep.include(expected));
}

/** Opens flows until one uses an edge on all hosts. A flow of so few packets gets no lease. */
export function openShortFlow(
  lab: ClusterLab,
  protocol: Protocol,
  path: FlowPath,
  hosts = lab.kernels,
): Promise<RawFlow> {
  return retry(() => {
    const flow = RawFlow.open(protocol, path);
    return keepIfUnrouted(lab, flow, hosts, countAllRouted(hosts, path));
  });
}

/** Returns a TCP connection and a UDP flow for each path. Conntrack has never seen them. */
export async function openLaterFlows(lab: ClusterLab, paths: readonly FlowPath[]): Promise<RawFlow[]> {
  const flows: RawFlow[] = [];
  for (const path of paths) for (const protocol of PROTOCOLS) flows.push(await openLaterFlow(lab, protocol, path));
  return flows;
}

/** Opens flows until the hosts route not even the first packet of one. */
export function openLaterFlow(lab: ClusterLab, protocol: Protocol, path: FlowPath): Promise<RawFlow> {
  return retry(() => {
    const before = countAllRouted(lab.kernels, path);
    return keepIfUnrouted(lab, RawFlow.open(protocol, path), lab.kernels, before);
  });
}

/** Returns the number of a flow's conntrack entries on a host. */
export async function countEntries(lab: ClusterLab, node: number, flow: RawFlow): Promise<number> {
  const { family, protocol, clientPort, server } = flow;
  const list = `conntrack -L -f ipv${family} -p ${protocol} --sport ${clientPort} --dport ${server.port}`;
  return Number(await runIn(lab.host(node), `${list} | wc -l`));
}

function countAllRouted(hosts: readonly Kernel[], { address }: FlowPath): number[] {
  return hosts.map((host) => countRouted(host, parseIp(address).family));
}

function keepIfUnrouted(lab: ClusterLab, flow: RawFlow, hosts: readonly Kernel[], before: number[]): RawFlow {
  try {
    flow.exchange(5);
    const counts = hosts.map((host) => countRouted(host, flow.family));
    expect(counts, "the packets that the hosts have routed").to.deep.equal(before);
    return lab.keep(flow);
  } catch (error) {
    flow.close();
    throw error;
  }
}
