import { renameSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { type AgentStatus, statusPath } from "../../agent/status/status-file.ts";
import type { Kernel, Netns } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import type { VipEntry } from "../../l4lb/api/vips.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { openSocketDataplane } from "../../l4lb/dataplanes/socket.ts";
import { backendName, type Service, serviceName } from "../../l4lb/service.ts";
import { systemClock } from "../../lib/clock.ts";
import type { BpfSandbox } from "./bpf-sandbox.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { eventually } from "./lab.ts";
import type { LoadOptions, LoadReport } from "./vip-load-protocol.ts";
import type { LookupOptions, LookupReport } from "./vip-lookups-protocol.ts";
import { BACKEND_PORT } from "./vip-network.ts";
import { type Peer, startPeer } from "./vip-peers.ts";
import { type RunningProgram, startProgram } from "./vip-program.ts";
import { HANG_MS } from "./wait.ts";

const FRAMEWORK = "lab";
/** The DNS suffix of named virtual IPs. */
export const VIP_SUFFIX = `${FRAMEWORK}.l4lb.thisdcos.directory`;
/** Number of connections and datagrams needed to show which backends receive traffic. */
const MIN_SERVED = 20;

/** The task file entry for a container (see docs/reference/task-files.md). */
export interface TaskDefinition {
  /** The VIP labels of port 8080, by protocol. */
  readonly vips: Readonly<Partial<Record<"tcp" | "udp", readonly string[]>>>;
  readonly state?: "running" | "killing";
  readonly health?: "healthy" | "unhealthy";
}

/** A lab container that serves TCP and UDP on port 8080. */
export interface VipContainer {
  readonly name: string;
  readonly node: number;
  /** IPv4. */
  readonly address: string;
  readonly kernel: Kernel;
  peer: Peer;
}

/** A lab in which tests define tasks through task files. */
export class VipLab {
  readonly cluster = new ClusterLab();
  readonly #machine = openLinux();
  readonly #hosts = new Map<number, Kernel>();
  readonly #programs: RunningProgram<unknown>[] = [];
  readonly #undo: (() => void | Promise<void>)[] = [];

  /** Starts the hosts. `settings` extend the lab's default agent settings. */
  async up(hosts: number, settings?: Readonly<Record<string, string | number>>): Promise<void> {
    await this.cluster.up("--nodes", String(hosts));
    for (let number = 1; number <= hosts; number++) {
      this.#hosts.set(number, this.#within(this.cluster.path(number, "netns")));
      if (settings !== undefined) await this.restart(number, settings);
    }
    await this.agree();
  }

  get hosts(): number[] {
    return [...this.#hosts.keys()];
  }

  /** Waits until all agents are healthy and have converged. */
  agree(): Promise<void> {
    return this.cluster.agree(this.hosts, this.hosts.length);
  }

  /** Returns the kernel interface for a host's namespace. */
  kernel(host: number): Kernel {
    const kernel = this.#hosts.get(host);
    if (kernel === undefined) throw new Error(`the lab has no host n${host}`);
    return kernel;
  }

  /** Restarts a host's agent with additional settings. */
  async restart(
    host: number,
    settings: Readonly<Record<string, string | number>> = {},
    signal: NodeJS.Signals = "SIGTERM",
  ): Promise<void> {
    await this.cluster.signal(host, signal);
    this.cluster.configure(host, { ...this.cluster.config(host), ...settings } as Record<string, string>);
    await this.cluster.start(host);
  }

  /** Starts a container and its servers, optionally in a cgroup, without registering a task. */
  async container(name: string, host: number, cgroup?: string): Promise<VipContainer> {
    const { labs } = this.cluster;
    await labs.ok("lab", "run", "--node", String(host), "--name", name, "--", "sleep", "1h");
    this.withdraw({ name, node: host });
    const kernel = this.#within(await this.cluster.netnsOf(name));
    const address = await this.cluster.addressOf(name);
    const container = { name, node: host, address, kernel, peer: await this.#serve(kernel, address, cgroup) };
    this.#undo.push(() => container.peer.stop());
    return container;
  }

  /** Sends SIGKILL to a container's server and starts a replacement that counts any further traffic. */
  async kill(container: VipContainer): Promise<void> {
    await container.peer.kill();
    container.peer = await this.#serve(container.kernel, container.address, undefined);
  }

  /** Registers or updates the container's task. */
  declare({ name, node, address }: VipContainer, { vips, ...overrides }: TaskDefinition): void {
    const ports = Object.entries(vips).map(([protocol, labels]) => ({
      protocol,
      container: BACKEND_PORT,
      vips: labels,
    }));
    const task = { id: name, name, mode: "container", addresses: [address], ports, ...overrides };
    this.writeTasks(node, name, [task]);
  }

  /** Replaces an entire task file. */
  writeTasks(host: number, file: string, tasks: readonly object[]): void {
    const path = this.cluster.path(host, `tasks/lab-${file}.json`);
    writeFileSync(`${path}.new`, JSON.stringify({ framework: FRAMEWORK, tasks }));
    renameSync(`${path}.new`, path);
  }

  /** Deregisters the container's task. */
  withdraw({ name, node }: Pick<VipContainer, "name" | "node">): void {
    rmSync(this.cluster.path(node, `tasks/lab-${name}.json`), { force: true });
  }

  /** Returns the virtual IPs from a host's API. */
  async vips(host: number): Promise<VipEntry[]> {
    return JSON.parse(await this.cluster.onHost(host, "curl", "-sS", "http://127.0.0.1:62080/v1/vips")) as VipEntry[];
  }

  /** Finds the virtual IP whose name or address starts with `label`, followed by a dot or colon. */
  async vip(host: number, label: string): Promise<VipEntry | undefined> {
    return (await this.vips(host)).find(({ vip }) => vip.startsWith(`${label}.`) || vip.startsWith(`${label}:`));
  }

  async status(host: number): Promise<AgentStatus> {
    return (await Bun.file(statusPath(this.cluster.path(host, "run"))).json()) as AgentStatus;
  }

  /** Returns the address of a named virtual IP on a host, or undefined if it has none. */
  async addressOf(host: number, label: string): Promise<string | undefined> {
    return (await this.vip(host, label))?.addresses.find(({ ip }) => !ip.includes(":"))?.ip;
  }

  /** Reads the services, backends and weights from a host's kernel. */
  inKernel(host: number, sandbox?: BpfSandbox): Record<string, Record<string, number>> {
    const plane =
      sandbox === undefined ? openNftablesDataplane(this.kernel(host), systemClock) : openSocketDataplane(sandbox);
    try {
      return Object.fromEntries(plane.read().map((service) => [serviceName(service), weightsOf(service)]));
    } finally {
      plane.close();
    }
  }

  /** Waits until a service has the given backends in a host's kernel. */
  async has(
    host: number,
    service: string,
    backends: Readonly<Record<string, number>> | undefined,
    sandbox?: BpfSandbox,
  ): Promise<void> {
    const wanted =
      backends && Object.entries(backends).map(([address, weight]) => [`${address}:${BACKEND_PORT}`, weight]);
    await eventually(
      HANG_MS,
      async () => this.inKernel(host, sandbox)[service],
      (found) => Bun.deepEquals(found, wanted && Object.fromEntries(wanted)),
    );
  }

  /** Starts the load generator in the namespace of `kernel`, optionally in a cgroup. */
  load(kernel: Kernel, order: LoadOptions, cgroup?: string): RunningProgram<LoadReport> {
    return this.#track(startProgram("vip-load.ts", kernel, order, cgroup));
  }

  /** Returns the number of connections and datagrams that a container has received. */
  countsOf({ peer, address }: VipContainer): Promise<[number, number]> {
    const count = (protocol: "tcp" | "udp") => peer.count({ protocol, address, port: BACKEND_PORT });
    return Promise.all([count("tcp"), count("udp")]);
  }

  /**
   * Waits until `others` receive TCP and UDP traffic while `backend` receives none. UDP flows move shortly after the
   * kernel tables change.
   */
  async leaves(backend: VipContainer, others: readonly VipContainer[]): Promise<void> {
    const served = async () => {
      const counts = await Promise.all(others.map((other) => this.countsOf(other)));
      return counts.reduce((sum, [tcp, udp]) => [sum[0] + tcp, sum[1] + udp]);
    };
    const beforeAndAfter = async () => {
      const before = await this.countsOf(backend);
      const [tcp, udp] = await served();
      await eventually(HANG_MS, served, (now) => Math.min(now[0] - tcp, now[1] - udp) >= MIN_SERVED);
      return [before, await this.countsOf(backend)];
    };
    await eventually(HANG_MS, beforeAndAfter, ([before, after]) => Bun.deepEquals(before, after));
  }

  /** Starts vip-lookups.ts in the namespace of `kernel`. */
  lookUps(kernel: Kernel, order: LookupOptions): RunningProgram<LookupReport> {
    return this.#track(startProgram("vip-lookups.ts", kernel, order));
  }

  #track<Report>(program: RunningProgram<Report>): RunningProgram<Report> {
    this.#programs.push(program);
    return program;
  }

  /** Kills programs left by a failed test, because they hold a port that the next test needs. */
  async abandonPrograms(): Promise<void> {
    for (const program of this.#programs.splice(0)) await program.abandon();
  }

  async clear(): Promise<void> {
    await this.abandonPrograms();
    for (const step of this.#undo.splice(0).reverse()) await step();
    await this.cluster.labs.clear();
    this.#machine.close();
  }

  async #serve(kernel: Kernel, address: string, cgroup: string | undefined): Promise<Peer> {
    const peer = await startPeer(kernel, cgroup);
    for (const protocol of ["tcp", "udp"] as const) await peer.serve({ protocol, address, port: BACKEND_PORT });
    return peer;
  }

  #within(path: string): Kernel {
    const netns: Netns | undefined = this.#machine.openNetns(path);
    expect(netns, `network namespace ${path}`).to.not.equal(undefined);
    if (netns === undefined) throw new Error(`no namespace at ${path}`);
    const kernel = this.#machine.within(netns);
    this.#undo.push(() => {
      kernel.close();
      netns.close();
    });
    return kernel;
  }
}

function weightsOf({ backends }: Service): Record<string, number> {
  return Object.fromEntries(backends.map((backend) => [backendName(backend), backend.weight]));
}
