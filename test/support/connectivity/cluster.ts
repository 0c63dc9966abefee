import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { messageOf } from "../../../lib/error.ts";
import { type BpfSandbox, openBpfSandbox, testCgroups } from "../kernel/bpf-sandbox.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import type { DockerEngine } from "../machine/docker-engines.ts";
import { retry } from "../wait.ts";
import {
  type Cell,
  CLIENTS,
  type DataPlane,
  locateClient,
  NODES,
  type NodeNumber,
  nameServer,
  PROXYLESS_NODE,
  type Runtime,
  type Server,
  type Workload,
} from "./cells.ts";
import { getNomadClient, startAllocation } from "./nomad.ts";
import { getPodmanApi, startPodmanContainer } from "./podman.ts";
import { requestName, resolvePort, serveName } from "./traffic.ts";
import {
  type Container,
  FRAMEWORK,
  getMesosAgent,
  getNodeAddress,
  type Service,
  startDockerContainer,
  startMesosDockerTask,
  startUcrTask,
  USER_BRIDGE,
} from "./workloads.ts";

const CONTAINER_PORT = 8080;
const FIRST_NODE_PORT = 20_000;
const VIP_PORT = 80;

/** Without a service, the container is only a client, and has no labels. */
type Starter = (lab: ClusterLab, workload: Workload, service?: Service) => Promise<Container>;

/** A runtime joins the matrix with an entry here. */
const STARTERS: Readonly<Record<Runtime, Starter>> = {
  ucr: startUcrTask,
  "mesos-docker": startMesosDockerTask,
  docker: startDockerContainer,
  nomad: startAllocation,
  podman: startPodmanContainer,
};

interface RunningServer extends Container, Service {
  readonly vipAddress: string;
}

/** Two nodes with Docker, and the servers and clients of the matrix. */
export class MatrixCluster {
  readonly #lab: ClusterLab;
  /** The nodes share the machine's cgroups, so each needs a separate one for its `socket` data plane. */
  readonly #sandboxes = new Map<NodeNumber, BpfSandbox>();
  readonly #servers = new Map<string, RunningServer>();
  readonly #clients = new Map<string, Container>();

  constructor(lab: ClusterLab) {
    this.#lab = lab;
  }

  /** Starts the nodes, and the containers that the cells need. */
  async start(engine: DockerEngine, cells: readonly Cell[]): Promise<void> {
    const lab = this.#lab;
    await withEngine(engine, () => lab.up("--nodes", "2", "--docker"));
    const startOn = async (node: NodeNumber) => {
      const sandbox = openBpfSandbox();
      this.#sandboxes.set(node, sandbox);
      lab.onClose(() => sandbox.close());
      await lab.onHost(node, "docker", "network", "create", USER_BRIDGE);
      for (const cell of cells) {
        if (cell.node === node) await this.#startServer(cell);
        if (locateClient(cell) === node) await this.#startClient(cell.client, node);
      }
    };
    await Promise.all(NODES.map(startOn));
  }

  /** Returns when both nodes use the data plane and have removed the previous one. */
  async useDataPlane(l4lb: DataPlane): Promise<void> {
    const lab = this.#lab;
    const restart = async ([node, { cgroup, pins }]: [NodeNumber, BpfSandbox]) => {
      const sources = {
        mesos_agent: getMesosAgent(lab, node).url,
        nomad_address: getNomadClient(lab, node).server.url.origin,
        podman_socket: getPodmanApi(lab, node).socket,
      };
      const logged = lab.log(node).length;
      const isSwitch = lab.agentStatus(node).vips?.dataplane?.kind !== l4lb;
      await lab.restart(node, { l4lb, l4lb_cgroup: cgroup, l4lb_bpf_dir: pins, ...sources });
      await retry(() => {
        expect(lab.agentStatus(node).vips?.dataplane?.kind).to.equal(l4lb);
        if (isSwitch) expect(lab.log(node).slice(logged)).to.include("former data plane of virtual IPs removed");
      });
    };
    await Promise.all([...this.#sandboxes].map(restart));
  }

  /** Makes one attempt for each cell, and describes those that do not reach their server. */
  async findFailures(cells: readonly Cell[]): Promise<Map<Cell, string>> {
    const failures = new Map<Cell, string>();
    const attempt = async (cell: Cell) => {
      const { client, placement, target, protocol } = cell;
      const answer = await this.#request(cell).catch(messageOf);
      if (answer !== nameServer(cell)) failures.set(cell, `${client}, ${placement}, ${target}, ${protocol}: ${answer}`);
    };
    for (const [node, { cgroup }] of this.#sandboxes) {
      const local = cells.filter((cell) => locateClient(cell) === node);
      if (local.length > 0) await runInCgroup(cgroup, () => Promise.all(local.map(attempt)));
    }
    return failures;
  }

  async #request(cell: Cell): Promise<string> {
    const server = this.#servers.get(nameServer(cell)) as RunningServer;
    const client =
      cell.client === "the task itself" ? server : this.#clients.get(`${cell.client} ${locateClient(cell)}`);
    if (client === undefined) throw new Error("the client has not started");
    return await requestName(client, cell.protocol, ...(await findTarget(cell, server, client)));
  }

  async #startServer(server: Server): Promise<void> {
    const name = nameServer(server);
    if (this.#servers.has(name)) return;
    const number = [...this.#servers.keys()].filter((each) => each.endsWith(`n${server.node}`)).length + 1;
    const vipAddress = `10.200.${server.node}.${number}`;
    const service = {
      name,
      port: server.network === "host" ? FIRST_NODE_PORT + number : CONTAINER_PORT,
      hostPort: server.hasHostPort ? FIRST_NODE_PORT + number : undefined,
      vips: [`/${name}:${VIP_PORT}`, `${vipAddress}:${VIP_PORT}`],
    };
    const container = await STARTERS[server.runtime](this.#lab, server, service);
    await serveName(this.#lab, container, service.port, name);
    this.#servers.set(name, { ...container, ...service, vipAddress });
  }

  async #startClient(client: Cell["client"], node: NodeNumber): Promise<void> {
    const [kind, key] = [CLIENTS[client], `${client} ${node}`];
    if (kind && !this.#clients.has(key))
      this.#clients.set(key, await STARTERS[kind.runtime](this.#lab, { ...kind, node }));
  }
}

async function findTarget(
  { target, protocol, node }: Cell,
  { name, address, port, hostPort = 0, vipAddress }: RunningServer,
  client: Container,
): Promise<[host: string, port: number]> {
  if (target === "virtual IP name") return [`${name}.${FRAMEWORK}.l4lb.thisdcos.directory`, VIP_PORT];
  if (target === "virtual IP address") return [vipAddress, VIP_PORT];
  if (target === "task address") return [address, port];
  if (target === "host port") return [getNodeAddress(node), hostPort];
  const zone = `${FRAMEWORK}.autoip.dcos.thisdcos.directory`;
  return [`${name}.${zone}`, await resolvePort(client, `_${name}._${protocol}.${zone}`)];
}

/**
 * The lab finds dockerd on PATH, gives it a private /run, and names its cgroup after the host. The script starts
 * containerd itself, because dockerd waits only 15 seconds for it, which is too short under emulation.
 */
async function withEngine({ directories }: DockerEngine, action: () => Promise<void>): Promise<void> {
  const path = process.env["PATH"];
  const directory = mkdtempSync(join(tmpdir(), "dockerd-"));
  const script = `#!/bin/sh
    case "$*" in *n${PROXYLESS_NODE}) set -- "$@" --userland-proxy=false ;; esac
    printf 'version = 2\\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\\n' >/run/containerd.toml
    containerd --config /run/containerd.toml --root /run/host/containerd &
    until ctr version >/dev/null 2>&1; do kill -0 $! && sleep 0.1 || exit 1; done
    exec ${Bun.which("dockerd", { PATH: directories.join(":") })} --containerd=/run/containerd/containerd.sock "$@"`;
  writeFileSync(join(directory, "dockerd"), script, { mode: 0o755 });
  process.env["PATH"] = [directory, ...directories, path].join(":");
  try {
    await action();
  } finally {
    process.env["PATH"] = path;
    rmSync(directory, { recursive: true });
  }
}

/** A socket stays in the cgroup in which it was created. */
async function runInCgroup<T>(cgroup: string, action: () => Promise<T>): Promise<T> {
  const own = /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "/";
  const enter = (path: string) => writeFileSync(join(path, "cgroup.procs"), String(process.pid));
  enter(cgroup);
  try {
    return await action();
  } finally {
    enter(join(testCgroups(), own));
  }
}
