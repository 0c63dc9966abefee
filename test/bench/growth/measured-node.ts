import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { type ApiAddress, requestApi } from "../../../agent/http/client.ts";
import { DCOS_NETWORK } from "../../../cluster/allocation/network.ts";
import { deriveClusterKey } from "../../../gossip/key.ts";
import { openLinux } from "../../../kernel/linux.ts";
import { attach, buildPluginConfigs } from "../../../lab/runtime.ts";
import { eventually } from "../../support/lab/lab.ts";
import { SimulatedCluster, tasksOf, VTEP_SUBNET } from "../agent-cluster.ts";
import { runTool } from "../host.ts";
import { ADDRESS, addUplink, agentStatus, DIRECTORY, SECRET, startAgent, waitForName } from "../single-agent.ts";
import type { Size } from "./axes.ts";
import { listHostProcesses } from "./host-cpu.ts";
import { type FileTask, FRAMEWORK, PORT, TASK_SUBNET } from "./inputs.ts";

export const API: ApiAddress = { address: "127.0.0.1", port: 62_080 };
export const NODE_ID = "guest-000000000001";

const LIMIT_MS = 300_000;
const TASKS = `${DIRECTORY}/tasks`;
const PLUGINS = `${DIRECTORY}/plugins`;
const NODES_FILE = `${DIRECTORY}/nodes.json`;
/** The other nodes do not exist, so the host answers the tunnel probes itself. */
const ECHO = `table ip peers { chain echo { type nat hook output priority -100
  ip daddr ${VTEP_SUBNET} icmp type echo-request dnat to ${ADDRESS}; }; }`;

interface CommandResult {
  readonly status: number;
  readonly output: string;
  readonly errors: string;
}

/** One real agent with HAProxy, in a benchmark host. Each method returns once its change has taken effect. */
export class MeasuredNode {
  readonly #executable: string;
  readonly #kernel = openLinux();
  #agent: Bun.Subprocess | undefined;
  #cluster: SimulatedCluster | undefined;
  #files = 0;
  #containers = 0;

  constructor(executable: string) {
    this.#executable = executable;
    for (const directory of [TASKS, PLUGINS, `${DIRECTORY}/state`])
      mkdirSync(directory, { recursive: true, mode: 0o700 });
    writeFileSync(`${DIRECTORY}/state/node-id`, `${NODE_ID}\n`);
    symlinkSync(executable, `${PLUGINS}/dcos`);
    addUplink();
    for (const subnet of [TASK_SUBNET, "10.0.0.0/14"])
      runTool(["ip", "route", "add", "local", subnet, "dev", "lo", "src", ADDRESS]);
    runTool(["nft", ECHO]);
    Bun.serve({ hostname: "0.0.0.0", port: PORT, fetch: () => new Response() });
    // HAProxy outlives its agent.
    process.on("exit", () => Bun.spawnSync(["kill", "-KILL", ...listHostProcesses().map(String)]));
  }

  /** Starts the agent in a cluster that has the nodes and networks of `size`. */
  async start(size: Size): Promise<void> {
    const certificates = `${DIRECTORY}/certificates`;
    // The canary's timer would add its work to whatever is being measured.
    const usual = { task_dir: TASKS, l7: "on", l7_certificates: certificates, canary: "off" };
    this.#agent = startAgent([this.#executable], { ...usual, ...(await this.#prepareCluster(size)) });
    await this.#waitForPeers(size.nodes + size.staticNodes);
    if (size.nodes > 0) await waitForName(`${tasksOf(size.nodes - 1).at(-1)?.name}.marathon.l4lb`);
    const isHealthy = (): Promise<boolean> => requestApi(API, "/health").then(Boolean, () => false);
    await eventually(LIMIT_MS, isHealthy, Boolean);
  }

  async stop(): Promise<void> {
    this.#agent?.kill();
    await this.#agent?.exited;
  }

  /** Runs a command. Throws if it fails. */
  async run(words: readonly string[], input = ""): Promise<void> {
    const { status, output, errors } = await this.attempt(words, input);
    if (status !== 0) throw new Error(`dcos-net ${words.join(" ")} exited ${status}: ${errors}${output.slice(-2000)}`);
  }

  async attempt(words: readonly string[], input = ""): Promise<CommandResult> {
    const child = Bun.spawn([this.#executable, "--config", `${DIRECTORY}/config.json`, ...words], {
      stdio: [new Blob([input]), "pipe", "pipe"],
    });
    const [output, errors, status] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
    return { status, output, errors };
  }

  /** Installs a task file, and waits for the last task's name, virtual IP and hostname. */
  async addTasks(tasks: readonly FileTask[], replicas = 1): Promise<void> {
    replaceFile(`${TASKS}/${this.#files++}.json`, { framework: FRAMEWORK, tasks });
    const last = tasks.at(-1);
    if (last === undefined) return;
    const name = `${last.name}.${FRAMEWORK}`;
    await waitForName(`${name}.autoip.dcos`, replicas);
    if (last.ports[0]?.vips !== undefined) await waitForName(`${name}.l4lb`);
    const hostname = last.labels["HAPROXY_0_VHOST"];
    if (hostname !== undefined) await eventually(LIMIT_MS, () => isServed(hostname), Boolean);
  }

  /** Attaches a new network namespace as a CNI runtime does, and returns its address. */
  async attachContainer(): Promise<string> {
    const containerId = `container${this.#containers++}`;
    runTool(["ip", "netns", "add", containerId]);
    const path = `${DIRECTORY}/cni/dcos-net.conflist`;
    const plugins = buildPluginConfigs(readFileSync(path, "utf8"), path, [], "/var/log/cni.log");
    const record = { containerId, netns: `/run/netns/${containerId}`, ifname: "eth0", plugins };
    const { ips } = await attach({ kernel: this.#kernel, bin: PLUGINS }, record);
    return ips?.[0]?.address.split("/")[0] ?? "";
  }

  async setStaticNodes(count: number): Promise<void> {
    writeNodesFile(count);
    await this.#waitForPeers(count);
  }

  /** Gives a task of a simulated node another address. */
  async moveRemoteTask(address: string): Promise<void> {
    this.#cluster?.moveTask(address);
    const query = `/v1/dns/query?name=${tasksOf(0)[0]?.name}.marathon.autoip.dcos.thisdcos.directory`;
    await eventually(
      LIMIT_MS,
      () => requestApi(API, query),
      (answer) => JSON.stringify(answer).includes(address),
    );
  }

  async #prepareCluster({ nodes, staticNodes, networks }: Size): Promise<object> {
    if (staticNodes > 0) {
      writeNodesFile(staticNodes);
      return { nodes_file: NODES_FILE, node: NODE_ID, cluster_secret_file: "" };
    }
    if (nodes > 0) {
      const keys = { primary: deriveClusterKey(Buffer.from(SECRET), undefined), others: [] };
      const log = { debug() {}, info() {}, warn: console.error, error: console.error };
      const guest = { id: NODE_ID, address: ADDRESS };
      this.#cluster = await SimulatedCluster.start({ nodes, hasClaims: true, readsRecords: true, guest, keys, log });
      return { gossip_address: ADDRESS, join: this.#cluster.seed };
    }
    const closed = Array.from({ length: networks }, (_, index) => ({
      name: `net${index}`,
      subnet: `10.${100 + index}.0.0/16`,
      prefix: 24,
      closed: true,
    }));
    const file = `${DIRECTORY}/overlay.json`;
    replaceFile(file, { ...DCOS_NETWORK, overlays: [...DCOS_NETWORK.overlays, ...closed] });
    return { role: "master", overlay_subnets: "yes", overlay_network_file: file };
  }

  async #waitForPeers(count: number): Promise<void> {
    const countPeers = (): number | undefined => {
      if (this.#agent?.exitCode !== null) throw new Error("the agent exited; see its output above");
      return agentStatus()?.counts.peers;
    };
    await eventually(LIMIT_MS, countPeers, (peers) => peers === count);
  }
}

function writeNodesFile(count: number): void {
  const others = Array.from({ length: count }, (_, n) => ({
    name: `n${n}`,
    address: `10.1.${n >> 7}.${1 + (n & 127)}`,
  }));
  replaceFile(NODES_FILE, { vtep_subnet: VTEP_SUBNET, nodes: [{ name: NODE_ID, address: ADDRESS }, ...others] });
}

function replaceFile(path: string, content: object): void {
  writeFileSync(`${DIRECTORY}/new`, JSON.stringify(content));
  renameSync(`${DIRECTORY}/new`, path);
}

function isServed(hostname: string): Promise<boolean> {
  return fetch("http://127.0.0.1/", { headers: { Host: hostname }, keepalive: false }).then(
    ({ ok }) => ok,
    () => false,
  );
}
