import { NomadReplay, readNomadRecording } from "../cluster/nomad.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { LabState } from "../lab/state.ts";
import type { NodeNumber, Workload } from "./cells.ts";
import { attachWithArguments, type Conflist, readOverlayConflist } from "./plugins.ts";
import {
  type Container,
  describeHost,
  FRAMEWORK,
  getNodeAddress,
  listMappings,
  listVipLabels,
  type Service,
} from "./workloads.ts";

/** The chain of Nomad's `bridge` mode, with `bridge_network_hairpin_mode` and without `loopback`. */
const BRIDGE_MODE = {
  cniVersion: "0.4.0",
  name: "nomad",
  plugins: [
    {
      type: "bridge",
      bridge: "nomad",
      ipMasq: true,
      isGateway: true,
      forceAddress: true,
      hairpinMode: true,
      ipam: { type: "host-local", ranges: [[{ subnet: "172.26.64.0/20" }]], routes: [{ dst: "0.0.0.0/0" }] },
    },
    { type: "firewall", backend: "iptables", iptablesAdminChainName: "NOMAD-ADMIN" },
    { type: "portmap", capabilities: { portMappings: true }, snat: true },
  ],
};
/** The agent waits this long for a blocking query. */
const WAIT_MS = 60_000;

/** The stand-in for a node's Nomad client, which serves recorded responses with other values. */
class NomadClient {
  readonly #replay = new NomadReplay();
  readonly #allocations: { readonly ID: string }[] = [];
  readonly server = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch: (each) => this.#answer(each) });

  add(allocation: { readonly ID: string }, registration: object, checks: object): void {
    this.#replay.checks.set(allocation.ID, checks);
    this.#replay.overrides.set(`allocation/${allocation.ID}/services`, [200, [registration]]);
    this.#allocations.push(allocation);
    this.#replay.setAllocations(this.#allocations);
  }

  async #answer({ url }: Request): Promise<Response> {
    const send = (target: string) =>
      this.#replay.http({ method: "GET", url: target, headers: {}, signal: AbortSignal.timeout(WAIT_MS) });
    const { status, header, body } = await send(url).catch(() => send(url.replace(/index=\d+/, "index=0")));
    const headers = { "X-Nomad-Index": header("x-nomad-index") ?? "" };
    return new Response(Buffer.concat(await Array.fromAsync(body)), { status, headers });
  }
}

const clients = new LabState(() => new Map<NodeNumber, NomadClient>());

export function getNomadClient(lab: ClusterLab, node: NodeNumber): NomadClient {
  return clients.get(lab).getOrInsertComputed(node, () => {
    const client = lab.host(node).enter(() => new NomadClient());
    lab.onClose(() => client.server.stop(true));
    return client;
  });
}

export async function startAllocation(lab: ClusterLab, workload: Workload, service?: Service): Promise<Container> {
  const { network, node } = workload;
  const [id, job] = [crypto.randomUUID(), service?.name ?? "client"];
  const names = `NOMAD_REGION=global;NOMAD_NAMESPACE=${FRAMEWORK};NOMAD_JOB_ID=${job};NOMAD_GROUP_NAME=${job}`;
  const portMappings = listMappings(service).map(({ host_port, container_port, protocol }) => {
    return { HostPort: host_port, ContainerPort: container_port, Protocol: protocol, HostIP: "" };
  });
  const attachment = { id, args: `${names};NOMAD_ALLOC_ID=${id};IgnoreUnknown=true`, portMappings };
  const conflist: Conflist = network === "overlay" ? readOverlayConflist(lab, node) : BRIDGE_MODE;
  const container =
    network === "host" ? describeHost(lab, node) : await attachWithArguments(lab, node, conflist, attachment);
  if (service) reportAllocation(getNomadClient(lab, node), id, workload, service, container);
  return container;
}

/** Nomad maps every declared port. A service without a host port has a port number and `address_mode = "alloc"`. */
function reportAllocation(
  client: NomadClient,
  id: string,
  { network, node }: Workload,
  service: Service,
  { address }: Container,
): void {
  const { name, port, hostPort } = service;
  const [allocation] = readNomadRecording("allocations-2-canary");
  const [registration] = readNomadRecording("services-promoted", { [allocation.ID]: id });
  const [group] = allocation.Job.TaskGroups;
  const isOnHost = network === "host";
  const nodePort = isOnHost ? port : hostPort;
  const Tags = listVipLabels(service);
  const ports = [{ HostIP: getNodeAddress(node), Label: "http", To: isOnHost ? 0 : port, Value: nodePort }];
  const Networks = [{ Mode: network === "overlay" ? "cni/dcos" : network }];
  const Services = [{ ...group.Services[0], Name: name, Tags }];
  const names = { Namespace: FRAMEWORK, JobID: name };
  const place = { Address: nodePort === undefined ? address : getNodeAddress(node), Port: nodePort ?? port };
  client.add(
    {
      ...allocation,
      ...names,
      ID: id,
      TaskGroup: name,
      NetworkStatus: isOnHost ? null : { ...allocation.NetworkStatus, Address: address },
      AllocatedResources: { Shared: { Ports: nodePort === undefined ? null : ports } },
      Job: { ...allocation.Job, ID: name, TaskGroups: [{ ...group, Name: name, Networks, Services }] },
    },
    { ...registration, ...names, ...place, ServiceName: name, Tags },
    readNomadRecording("checks-success", { '"api"': JSON.stringify(name) }),
  );
}
