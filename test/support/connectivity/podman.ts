import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import type { ContainerInspection } from "../../../inventory/adapters/docker/container.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { LabState } from "../lab/state.ts";
import { type NodeNumber, PODMAN_4_NODE, type Workload } from "./cells.ts";
import { attachWithArguments, preparePlugins, readOverlayConflist, runPlugin } from "./plugins.ts";
import { type Container, listDockerLabels, listMappings, type Service } from "./workloads.ts";

const LOCAL = { name: "local", subnet: "10.88.9.0/24" };

/** The stand-in for a node's `podman.socket`. It inspects containers, and its event stream stays silent. */
class PodmanApi {
  readonly socket: string;
  readonly server: Bun.Server<undefined>;
  /** By short ID. As in Podman, an inspection waits until the container has started. */
  readonly containers = new Map<string, Promise<ContainerInspection>>();

  constructor(socket: string) {
    this.socket = socket;
    // Bun applies its idle timeout to Unix sockets too, although its types lack the option there.
    this.server = Bun.serve({
      unix: socket,
      ...({ idleTimeout: 0 } as object),
      fetch: (request) => this.#answer(request),
    });
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    // Bun sends the headers with the first chunk.
    if (pathname.endsWith("/events")) return new Response(new ReadableStream({ start: (out) => out.enqueue("\n") }));
    const container = await this.containers.get(/containers\/(\w{12})/.exec(pathname)?.[1] ?? "");
    return Response.json(container ?? { message: "no such container" }, { status: container ? 200 : 404 });
  }
}

/** The definitions that netavark's `create` has returned, by node and name. */
const networks = new LabState(() => new Map<string, Promise<object>>());
const apis = new LabState(() => new Map<NodeNumber, PodmanApi>());

export function getPodmanApi(lab: ClusterLab, node: NodeNumber): PodmanApi {
  return apis.get(lab).getOrInsertComputed(node, () => {
    const api = new PodmanApi(lab.path(node, "podman.sock"));
    lab.onClose(() => api.server.stop(true));
    return api;
  });
}

interface Launch extends Workload {
  readonly id: string;
  readonly name: string;
  readonly service: Service | undefined;
}

/** The network `bridge` is a single-host network of the `dcos` driver. */
export async function startPodmanContainer(lab: ClusterLab, workload: Workload, service?: Service): Promise<Container> {
  const name = `podman-${service?.name ?? `client-${workload.node}`}`;
  const request = { ...workload, id: Bun.SHA256.hash(name, "hex"), name, service };
  const started = (workload.node === PODMAN_4_NODE ? attachWithCni : attachWithNetavark)(lab, request);
  const inspection = started.then((container) => describeContainer(request, container));
  getPodmanApi(lab, workload.node).containers.set(request.id.slice(0, 12), inspection);
  await inspection;
  return await started;
}

async function attachWithCni(lab: ClusterLab, { network, node, id, name, service }: Launch): Promise<Container> {
  const conflist =
    network === "overlay"
      ? readOverlayConflist(lab, node)
      : JSON.parse(await lab.run(node, `cni config podman --name ${LOCAL.name} --subnet ${LOCAL.subnet}`));
  const portMappings = listMappings(service).map(({ host_port, container_port, protocol }) => {
    return { hostPort: host_port, containerPort: container_port, protocol };
  });
  const args = `IgnoreUnknown=1;K8S_POD_NAME=${name}`;
  return await attachWithArguments(lab, node, conflist, { id, args, portMappings });
}

async function attachWithNetavark(lab: ClusterLab, request: Launch): Promise<Container> {
  const { node, id, name, service } = request;
  const env = { PATH: process.env["PATH"], DCOS_NET_CONFIG: lab.path(node, "config.json") };
  // A local network has no setting for its lease directory.
  const script = 'mount -t tmpfs none /var/lib; mkdir -p $1; mount --bind "$0" $1; shift; exec "$@"';
  const leases = [lab.path(node, "leases"), "/var/lib/cni/networks"] as const;
  mkdirSync(leases[0], { recursive: true });
  const plugin = ["unshare", "--mount", "sh", "-ec", script, ...leases, join(preparePlugins(lab), "dcos")];
  const definition =
    request.network === "overlay" ? { name: "dcos" } : { name: LOCAL.name, subnets: [{ subnet: LOCAL.subnet }] };
  const network = await networks
    .get(lab)
    .getOrInsertComputed(`${node} ${definition.name}`, () =>
      runPlugin(lab, node, [...plugin, "create"], env, { ...definition, driver: "dcos", dns_enabled: true }),
    );
  const { kernel, path } = lab.createNamespace(id);
  type Status = { dns_server_ips: string[]; interfaces: { eth0: { subnets: [{ ipnet: string }] } } };
  const { dns_server_ips, interfaces } = await runPlugin<Status>(lab, node, [...plugin, "setup", path], env, {
    container_id: id,
    container_name: name,
    port_mappings: listMappings(service),
    network,
    network_options: { interface_name: "eth0", aliases: [id.slice(0, 12)] },
  });
  kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  const address = dirname(interfaces.eth0.subnets[0].ipnet);
  return { kernel, address, resolver: dns_server_ips[0] ?? "no name server" };
}

/** Podman reports the mode `bridge` and the host ports on every network. */
function describeContainer({ id, name, network, service }: Launch, { address }: Container): ContainerInspection {
  const Labels = Object.fromEntries(listDockerLabels(service).map((label) => label.split("=")));
  const Ports = Object.fromEntries(
    listMappings(service).map(({ host_port, container_port, protocol }) => [
      `${container_port}/${protocol}`,
      [{ HostIp: "", HostPort: String(host_port) }],
    ]),
  );
  return {
    Id: id,
    Name: `/${name}`,
    State: { Status: "running" },
    Config: { Labels },
    HostConfig: { NetworkMode: "bridge", PortBindings: Ports },
    NetworkSettings: { Ports, Networks: { [network === "overlay" ? "dcos" : LOCAL.name]: { IPAddress: address } } },
  };
}
