import { formatAge, type Line, table } from "../agent/cli/output.ts";
import { isAlive } from "../agent/host/process.ts";
import { readStatus } from "../agent/status/status-file.ts";
import type { ClusterSummary } from "../cluster/source.ts";
import { inspectHealth } from "../diagnosis/assess.ts";
import { addCachedTraffic, type LinkCounters } from "../diagnosis/traffic/agent/tunnel-counters.ts";
import { isAgentPort } from "../firewall/agent-ports.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { linuxFiles } from "../kernel/system/file.ts";
import { threadPath } from "../kernel/system/thread.ts";
import { WIREGUARD_DEVICE } from "../overlay/encryption/model.ts";
import { listContainers } from "./container.ts";
import { inNamespace, type Lab, type LabContext } from "./lab.ts";
import type { NodeLayout } from "./layout.ts";
import type { PortMapping } from "./runtime.ts";
import type { LabNode } from "./topology.ts";

export interface LabNodeStatus extends LabNode {
  readonly agent: { readonly pid: number | undefined; readonly healthy: boolean; readonly news: readonly string[] };
  /** Undefined in a static lab. */
  readonly cluster: ClusterSummary | undefined;
  readonly peers: number;
  readonly repairs: number;
  /** Time since the last successful reconciliation pass. */
  readonly lastSuccessAgeMs: number | undefined;
  readonly mtu: number | undefined;
  /** The VXLAN device's counters, plus the traffic that bypassed the device. */
  readonly tunnel: LinkCounters | undefined;
}

export interface LabContainerStatus {
  readonly name: string;
  readonly node: string;
  readonly overlay: string;
  readonly addresses: readonly string[];
  readonly publish: readonly PortMapping[];
  readonly vips: readonly string[];
  readonly state: "running" | "ended" | "half made";
  readonly pid: number | undefined;
  readonly command: readonly string[];
  /** Path of the container's network namespace. */
  readonly netns: string;
}

export interface LabStatus {
  readonly name: string;
  readonly healthy: boolean;
  readonly nodes: readonly LabNodeStatus[];
  readonly containers: readonly LabContainerStatus[];
}

type StatusContext = Pick<LabContext, "kernel" | "files">;

/** Collects a lab's status from each host's agent and network namespace. */
export async function collectLabStatus(context: StatusContext, lab: Lab, now: number): Promise<LabStatus> {
  const nodes = await Promise.all(
    lab.record.nodes.map((node, index) => collectNodeStatus(context, node, lab.nodes[index], now)),
  );
  const containers = listContainers(context.files, lab).map((record): LabContainerStatus => {
    const { name, node, overlay, addresses = [], publish, vips, process: started, command, attachment } = record;
    const state = started === undefined ? "half made" : isAlive(started) ? "running" : "ended";
    const { netns } = attachment;
    return { name, node, overlay, addresses, publish, vips, state, pid: started?.pid, command, netns };
  });
  const healthy = nodes.every(({ agent }) => agent.healthy);
  return { name: lab.layout.name, healthy, nodes, containers };
}

async function collectNodeStatus(
  { kernel, files }: StatusContext,
  node: LabNode,
  paths: NodeLayout | undefined,
  now: number,
): Promise<LabNodeStatus> {
  if (paths === undefined) throw new Error("the lab host has no layout");
  const status = readStatus(files, paths.runDir);
  const { healthy, news } = inspectHealth(files, status, paths.runDir);
  return {
    ...node,
    agent: { pid: status?.process.pid, healthy, news },
    cluster: status?.cluster,
    peers: status?.counts.peers ?? 0,
    repairs: status?.counts.repairs ?? 0,
    lastSuccessAgeMs: status?.lastSuccess === undefined ? undefined : now - Date.parse(status.lastSuccess),
    mtu: status?.mtu?.bytes,
    tunnel: addCachedTraffic(await inNamespace(kernel, paths.netns, readTunnelCounters), status),
  };
}

function readTunnelCounters(host: Kernel): LinkCounters | undefined {
  const device =
    host.link(WIREGUARD_DEVICE) ?? host.links().find((link) => link.kind === "vxlan" && !isAgentPort(link));
  if (device === undefined) return undefined;
  return parseLinkCounters(
    host.enter(() => new TextDecoder().decode(linuxFiles.read(threadPath("net/dev")))),
    device.name,
  );
}

/** Parses one link's counters from /proc/net/dev. Returns undefined if the link is not listed. */
export function parseLinkCounters(text: string, link: string): LinkCounters | undefined {
  const line = text.split("\n").find((candidate) => candidate.trimStart().startsWith(`${link}:`));
  if (line === undefined) return undefined;
  const numbers = line
    .slice(line.indexOf(":") + 1)
    .trim()
    .split(/\s+/)
    .map(Number);
  const [receivedBytes = 0, receivedPackets = 0] = numbers;
  const [sentBytes = 0, sentPackets = 0] = numbers.slice(8);
  return { link, receivedBytes, receivedPackets, sentBytes, sentPackets };
}

/** Formats the status for the terminal, with problems and unhealthy hosts first. */
export function formatLabStatus(status: LabStatus): Line[] {
  const nodes = status.nodes.toSorted((a, b) => Number(a.agent.healthy) - Number(b.agent.healthy));
  const news = nodes.flatMap(({ name, agent }) => agent.news.map((line) => `${name}: ${line}`));
  const hosts = table(
    ["HOST", "ADDRESSES", "AGENT", "MEMBERS", "PEERS", "LAST GOOD PASS", "REPAIRS", "MTU", "TUNNEL RECEIVED", "SENT"],
    nodes.map((node) => [
      node.name,
      [node.address, node.address6].filter((text) => text !== undefined).join(" "),
      node.agent.healthy ? `healthy (${node.agent.pid})` : "NOT HEALTHY",
      node.agent.pid === undefined ? "-" : formatMembers(node.cluster),
      String(node.peers),
      node.lastSuccessAgeMs === undefined ? "never" : `${formatAge(node.lastSuccessAgeMs)} ago`,
      String(node.repairs),
      node.mtu === undefined ? "-" : String(node.mtu),
      node.tunnel === undefined ? "no tunnel" : `${node.tunnel.receivedPackets} packets`,
      node.tunnel === undefined ? "" : `${node.tunnel.sentPackets} packets`,
    ]),
    { right: ["PEERS", "REPAIRS", "MTU"], optional: ["SENT", "TUNNEL RECEIVED", "MTU", "REPAIRS", "PEERS"] },
  );
  if (status.containers.length === 0) return [...news, ...hosts, "no containers"];
  const containers = table(
    ["CONTAINER", "HOST", "OVERLAY", "ADDRESSES", "STATE", "PORTS", "VIPS", "COMMAND"],
    status.containers.map((container) => [
      container.name,
      container.node,
      container.overlay,
      container.addresses.join(" "),
      container.state,
      container.publish.map(formatPort).join(" "),
      container.vips.join(" "),
      container.command.join(" ").slice(0, 60),
    ]),
  );
  return [...news, ...hosts, "", ...containers];
}

function formatMembers(cluster: ClusterSummary | undefined): string {
  if (cluster === undefined) return "static";
  const { alive, unreachable, leader } = cluster;
  const unreachableText = unreachable === 0 ? "" : `, ${unreachable} unreachable`;
  return `${alive} alive${unreachableText}${leader === undefined ? "" : leader.leads ? ", leader" : ", master"}`;
}

/** Formats a port mapping as `8080:80/tcp`, prefixed with the host address if one is set. */
export function formatPort({ hostIP, hostPort, containerPort, protocol }: PortMapping): string {
  const host = hostIP === undefined ? "" : hostIP.includes(":") ? `[${hostIP}]:` : `${hostIP}:`;
  return `${host}${hostPort}:${containerPort}/${protocol}`;
}
