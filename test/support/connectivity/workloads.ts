import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Kernel } from "../../../kernel/kernel.ts";
import { attach, type PluginConfig } from "../../../lab/runtime.ts";
import { FakeAgent } from "../../fake-mesos/agent.ts";
import { containerStatus, type Json, taskOf } from "../../fake-mesos/json.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { runDockerContainer } from "../lab/docker.ts";
import { LabState } from "../lab/state.ts";
import type { Network, NodeNumber, Workload } from "./cells.ts";

// Starts containers as Mesos and Docker do.

export const FRAMEWORK = "matrix";
export const USER_BRIDGE = "project";
export const HOST_RESOLVER = "198.51.100.1";
const PROTOCOLS = ["tcp", "udp"] as const;

/** A port that a task serves with TCP and UDP. */
export interface Service {
  readonly name: string;
  readonly port: number;
  readonly hostPort: number | undefined;
  readonly vips: readonly string[];
}

export interface Container {
  readonly kernel: Kernel;
  readonly address: string;
  /** The first name server that the runtime gives the container. */
  readonly resolver: string;
}

export function getNodeAddress(node: NodeNumber): string {
  return `10.77.0.${node}`;
}

const mesosAgents = new LabState(() => new Map<NodeNumber, FakeAgent>());

/** Returns the stand-in for a node's Mesos agent, which only lists the tasks. */
export function getMesosAgent(lab: ClusterLab, node: NodeNumber): FakeAgent {
  return mesosAgents.get(lab).getOrInsertComputed(node, () => {
    const agent = lab.host(node).enter(() => new FakeAgent({ id: `S${node}`, hostname: getNodeAddress(node) }));
    agent.frameworks = [{ id: "F", name: FRAMEWORK }];
    lab.onClose(() => agent.stop());
    return agent;
  });
}

export async function startUcrTask(
  lab: ClusterLab,
  { network, node }: Workload,
  service?: Service,
): Promise<Container> {
  const name = network === "overlay" ? "dcos" : "mesos-bridge";
  const info = { name, port_mappings: listMappings(service) };
  const container = network === "host" ? describeHost(lab, node) : await attachAsMesos(lab, node, info);
  const infos = network === "host" ? [] : [info];
  if (service) reportTask(lab, node, service, container, { type: "MESOS", network_infos: infos });
  return container;
}

export function describeHost(lab: ClusterLab, node: NodeNumber): Container {
  return { kernel: lab.host(node), address: getNodeAddress(node), resolver: HOST_RESOLVER };
}

async function attachAsMesos(lab: ClusterLab, node: NodeNumber, info: { readonly name: string }): Promise<Container> {
  const containerId = crypto.randomUUID();
  const { kernel, path } = lab.createNamespace(containerId);
  const config = await readMesosNetwork(lab, node, info.name);
  const plugins = [{ ...config, args: { "org.apache.mesos": { network_info: info } } }];
  const host = { kernel: lab.host(node), bin: join(lab.labs.root, "lab", "bin") };
  const result = await attach(host, { containerId, netns: path, ifname: "eth0", plugins });
  const { ip4, dns } = result as { ip4: { ip: string }; dns?: { nameservers?: string[] } };
  kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  return { kernel, address: dirname(ip4.ip), resolver: dns?.nameservers?.[0] ?? "no name server" };
}

async function readMesosNetwork(lab: ClusterLab, node: NodeNumber, name: string): Promise<PluginConfig> {
  const config = JSON.parse(
    name === "dcos"
      ? readFileSync(lab.path(node, "cni/dcos.conf"), "utf8")
      : await lab.run(node, `cni config mesos --name ${name} --subnet 10.88.8.0/24`),
  );
  const dcosNet = { ...config.dcosNet, logFile: lab.path(node, "cni.log") };
  return { ...config, dcosNet, ipam: { dataDir: lab.path(node, "leases"), ...config.ipam } };
}

export async function startMesosDockerTask(lab: ClusterLab, workload: Workload, service?: Service): Promise<Container> {
  const { network, node } = workload;
  const options = [`--name=mesos-${crypto.randomUUID()}`, `--label=MESOS_TASK_ID=${service?.name}`];
  const container = await runInDocker(lab, workload, service, options);
  const docker = {
    network: network === "overlay" ? "USER" : network.toUpperCase(),
    port_mappings: listMappings(service),
  };
  const infos = network === "overlay" ? [{ name: "dcos" }] : [];
  if (service) reportTask(lab, node, service, container, { type: "DOCKER", docker, network_infos: infos });
  return container;
}

export function startDockerContainer(lab: ClusterLab, workload: Workload, service?: Service): Promise<Container> {
  const options = listDockerLabels(service).map((label) => `--label=${label}`);
  return runInDocker(lab, workload, service, options);
}

export function listDockerLabels(service: Service | undefined): string[] {
  return service ? [...listVipLabels(service), `dcos.framework=${FRAMEWORK}`, `dcos.task=${service.name}`] : [];
}

export function listVipLabels({ vips, port }: Service): string[] {
  return PROTOCOLS.flatMap((protocol) =>
    vips.flatMap((vip, index) => [
      `VIP_${protocol}${index}=${vip}`,
      `VIP_${protocol}${index}.port=${port}/${protocol}`,
    ]),
  );
}

const DOCKER_NETWORKS: Readonly<Record<Network, string>> = {
  host: "host",
  bridge: "bridge",
  overlay: "dcos",
  "user bridge": USER_BRIDGE,
};

async function runInDocker(
  lab: ClusterLab,
  { network, node }: Workload,
  service: Service | undefined,
  options: readonly string[],
): Promise<Container> {
  const ports = listMappings(service).map(
    (each) => `--publish=${each.host_port}:${each.container_port}/${each.protocol}`,
  );
  const netns = await runDockerContainer(lab, node, `--network=${DOCKER_NETWORKS[network]}`, ...ports, ...options);
  const resolvConf = readFileSync(join(netns, "../../root/etc/resolv.conf"), "utf8");
  const resolver = /^nameserver (\S+)/m.exec(resolvConf)?.[1] ?? "no name server";
  if (network === "host") return { ...describeHost(lab, node), resolver };
  const addresses = await Bun.$`nsenter --net=${netns} ip -brief -4 address show dev eth0`.text();
  return { kernel: lab.openKernel(netns), address: /\S+(?=\/\d)/.exec(addresses)?.[0] ?? "no address", resolver };
}

export function listMappings(service: Service | undefined) {
  if (service?.hostPort === undefined) return [];
  return PROTOCOLS.map((protocol) => ({ host_port: service.hostPort, container_port: service.port, protocol }));
}

/** Describes the ports as Marathon does. */
function reportTask(
  lab: ClusterLab,
  node: NodeNumber,
  { name, port, hostPort, vips }: Service,
  { address }: Container,
  container: Json & { readonly network_infos: readonly { readonly name: string }[] },
): void {
  const labels = vips.map((value, index) => ({ key: `VIP_${index}`, value }));
  if (address !== getNodeAddress(node)) labels.push({ key: "network-scope", value: hostPort ? "host" : "container" });
  const ports = PROTOCOLS.map((protocol) => ({ number: hostPort ?? port, protocol, labels: { labels } }));
  const state = "TASK_RUNNING";
  const container_status = containerStatus([address], container.network_infos[0]?.name);
  const more = {
    state,
    container,
    discovery: { visibility: "FRAMEWORK", name, ports: { ports } },
    statuses: [{ state, timestamp: Date.now() / 1000, container_status }],
  };
  const agent = getMesosAgent(lab, node);
  agent.launched = [...agent.launched, taskOf({ id: name, framework: "F", agent: `S${node}`, more })];
}
