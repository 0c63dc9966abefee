import { renameSync, rmSync, writeFileSync } from "node:fs";
import type { Kernel } from "../../../kernel/kernel.ts";
import type { VipEntry } from "../../../l4lb/api/vips.ts";
import { openNftablesDataplane } from "../../../l4lb/dataplanes/nftables.ts";
import { openSocketDataplane } from "../../../l4lb/dataplanes/socket.ts";
import { backendName, type Service, serviceName } from "../../../l4lb/service.ts";
import { systemClock } from "../../../lib/clock.ts";
import type { BpfSandbox } from "../kernel/bpf-sandbox.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { eventually } from "../lab/lab.ts";
import { LabState } from "../lab/state.ts";
import { HANG_MS } from "../wait.ts";
import type { LoadOptions, LoadReport } from "./vip-load-protocol.ts";
import type { LookupOptions, LookupReport } from "./vip-lookups-protocol.ts";
import { BACKEND_PORT } from "./vip-network.ts";
import { type Peer, startPeer } from "./vip-peers.ts";
import { type RunningProgram, startProgram } from "./vip-program.ts";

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

const programs = new LabState<RunningProgram<unknown>[]>(() => []);

/** Starts a container and its servers, optionally in a cgroup, without registering a task. */
export async function startBackend(
  lab: ClusterLab,
  name: string,
  host: number,
  cgroup?: string,
): Promise<VipContainer> {
  await lab.labs.ok("lab", "run", "--node", String(host), "--name", name, "--", "sleep", "infinity");
  withdrawTask(lab, { name, node: host });
  const kernel = lab.openKernel(await lab.netnsOf(name));
  const address = await lab.addressOf(name);
  const container = { name, node: host, address, kernel, peer: await serve(kernel, address, cgroup) };
  lab.onClose(() => container.peer.stop());
  return container;
}

/** Sends SIGKILL to a container's server and starts a replacement that counts any further traffic. */
export async function killBackend(container: VipContainer): Promise<void> {
  await container.peer.kill();
  container.peer = await serve(container.kernel, container.address, undefined);
}

/** Registers or updates the container's task. */
export function declareTask(
  lab: ClusterLab,
  { name, node, address }: VipContainer,
  { vips, ...overrides }: TaskDefinition,
): void {
  const ports = Object.entries(vips).map(([protocol, labels]) => ({
    protocol,
    container: BACKEND_PORT,
    vips: labels,
  }));
  const task = { id: name, name, mode: "container", addresses: [address], ports, ...overrides };
  writeTasks(lab, node, name, [task]);
}

/** Replaces an entire task file. */
export function writeTasks(lab: ClusterLab, host: number, file: string, tasks: readonly object[]): void {
  const path = lab.path(host, `tasks/lab-${file}.json`);
  writeFileSync(`${path}.new`, JSON.stringify({ framework: FRAMEWORK, tasks }));
  renameSync(`${path}.new`, path);
}

/** Deregisters the container's task. */
export function withdrawTask(lab: ClusterLab, { name, node }: Pick<VipContainer, "name" | "node">): void {
  rmSync(lab.path(node, `tasks/lab-${name}.json`), { force: true });
}

/** Returns the virtual IPs from a host's API. */
export async function listVips(lab: ClusterLab, host: number): Promise<VipEntry[]> {
  return JSON.parse(await lab.onHost(host, "curl", "-sS", "http://127.0.0.1:62080/v1/vips")) as VipEntry[];
}

/** Finds the virtual IP whose name or address starts with `label`, followed by a dot or colon. */
export async function findVip(lab: ClusterLab, host: number, label: string): Promise<VipEntry | undefined> {
  return (await listVips(lab, host)).find(({ vip }) => vip.startsWith(`${label}.`) || vip.startsWith(`${label}:`));
}

/** Returns the address of a named virtual IP on a host, or undefined if it has none. */
export async function findVipAddress(lab: ClusterLab, host: number, label: string): Promise<string | undefined> {
  return (await findVip(lab, host, label))?.addresses.find(({ ip }) => !ip.includes(":"))?.ip;
}

/** Reads the services, backends and weights from a host's kernel. */
export function readServices(
  lab: ClusterLab,
  host: number,
  sandbox?: BpfSandbox,
): Record<string, Record<string, number>> {
  const plane =
    sandbox === undefined ? openNftablesDataplane(lab.host(host), systemClock) : openSocketDataplane(sandbox);
  try {
    return Object.fromEntries(plane.read().map((service) => [serviceName(service), weightsOf(service)]));
  } finally {
    plane.close();
  }
}

/** Waits until a service has the given backends in a host's kernel. */
export async function waitForBackends(
  lab: ClusterLab,
  host: number,
  service: string,
  backends: Readonly<Record<string, number>> | undefined,
  sandbox?: BpfSandbox,
): Promise<void> {
  const wanted =
    backends && Object.entries(backends).map(([address, weight]) => [`${address}:${BACKEND_PORT}`, weight]);
  await eventually(
    HANG_MS,
    async () => readServices(lab, host, sandbox)[service],
    (found) => Bun.deepEquals(found, wanted && Object.fromEntries(wanted)),
  );
}

/** Starts the load generator in the namespace of `kernel`, optionally in a cgroup. */
export function startLoad(
  lab: ClusterLab,
  kernel: Kernel,
  order: LoadOptions,
  cgroup?: string,
): RunningProgram<LoadReport> {
  return track(lab, startProgram("vip-load.ts", kernel, order, cgroup));
}

/** Returns the number of connections and datagrams that a container has received. */
export function countReceived({ peer, address }: VipContainer): Promise<[number, number]> {
  const count = (protocol: "tcp" | "udp") => peer.count({ protocol, address, port: BACKEND_PORT });
  return Promise.all([count("tcp"), count("udp")]);
}

/**
 * Waits until `others` receive TCP and UDP traffic while `backend` receives none. UDP flows move shortly after the
 * kernel tables change.
 */
export async function waitUntilDrained(backend: VipContainer, others: readonly VipContainer[]): Promise<void> {
  const served = async () => {
    const counts = await Promise.all(others.map((other) => countReceived(other)));
    return counts.reduce((sum, [tcp, udp]) => [sum[0] + tcp, sum[1] + udp]);
  };
  const beforeAndAfter = async () => {
    const before = await countReceived(backend);
    const [tcp, udp] = await served();
    await eventually(HANG_MS, served, (now) => Math.min(now[0] - tcp, now[1] - udp) >= MIN_SERVED);
    return [before, await countReceived(backend)];
  };
  await eventually(HANG_MS, beforeAndAfter, ([before, after]) => Bun.deepEquals(before, after));
}

/** Starts vip-lookups.ts in the namespace of `kernel`. */
export function startLookups(lab: ClusterLab, kernel: Kernel, order: LookupOptions): RunningProgram<LookupReport> {
  return track(lab, startProgram("vip-lookups.ts", kernel, order));
}

function track<Report>(lab: ClusterLab, program: RunningProgram<Report>): RunningProgram<Report> {
  programs.get(lab).push(program);
  lab.onClose(() => abandonPrograms(lab));
  return program;
}

/** Kills programs left by a failed test, because they hold a port that the next test needs. */
export async function abandonPrograms(lab: ClusterLab): Promise<void> {
  for (const program of programs.get(lab).splice(0)) await program.abandon();
}

async function serve(kernel: Kernel, address: string, cgroup: string | undefined): Promise<Peer> {
  const peer = await startPeer(kernel, cgroup);
  for (const protocol of ["tcp", "udp"] as const) await peer.serve({ protocol, address, port: BACKEND_PORT });
  return peer;
}

function weightsOf({ backends }: Service): Record<string, number> {
  return Object.fromEntries(backends.map((backend) => [backendName(backend), backend.weight]));
}
