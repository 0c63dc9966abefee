import { type AgentStatus, readStatus } from "../../agent/status/status-file.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { FakeMesos } from "../fake-mesos/mesos.ts";
import { eventually } from "../support/lab/lab.ts";
import { readCpuNs } from "./cpu-time.ts";
import { hostSpec, runTool, serve } from "./host.ts";
import {
  ADDRESS,
  addressOf,
  addUplink,
  DIRECTORY,
  discovery,
  listNodeProcesses,
  memoryOfNode,
  startAgent,
  waitForName,
} from "./single-agent.ts";

// The host process for load.ts. Starts an agent with an input of the requested size.

export interface Spec {
  readonly way: keyof typeof SCENARIOS;
  readonly count: number;
  readonly executable: string;
}

export interface Reply {
  /** Milliseconds from startup until the status file lists every service or peer, and DNS has the last task. */
  readonly elapsed: number;
  /** Milliseconds until the last virtual IP has a name, and CPU milliseconds until then. */
  readonly named: number;
  readonly processor: number;
  /** Peak RSS during startup, in bytes. */
  readonly peak: number;
}

interface Scenario {
  readonly settings: object;
  readonly isDone: (status: AgentStatus) => boolean;
  /** The framework of the tasks, if there are tasks. */
  readonly framework?: string;
}

const BACKENDS = 4;
const TASKS_PER_FILE = 2000;
const LIMIT_MS = 300_000;
const PEER = { address: "192.168.77.2", directory: `${DIRECTORY}/peer` };

const { way, count, executable } = hostSpec<Spec>();
const numbers = Array.from({ length: count }, (_, number) => number);
const nameOf = (number: number) => `app${Math.floor(number / BACKENDS)}`;
const hasServices = ({ vips }: AgentStatus) => vips?.services === count / BACKENDS;
const startMesos = () => new FakeMesos({ id: "S1", hostname: ADDRESS, pidAddress: ADDRESS });

async function writeTaskFiles(): Promise<Scenario> {
  const tasks = numbers.map((number) => ({
    id: `task.${number}`,
    name: nameOf(number),
    addresses: [addressOf(number)],
    ports: [{ container: 8080, vips: [`${nameOf(number)}:80`] }],
  }));
  for (let at = 0; at < count; at += TASKS_PER_FILE) {
    await Bun.write(`${DIRECTORY}/tasks/${at}.json`, JSON.stringify({ tasks: tasks.slice(at, at + TASKS_PER_FILE) }));
  }
  return { settings: { task_dir: `${DIRECTORY}/tasks` }, isDone: hasServices, framework: "file" };
}

/** Each scenario prepares its input and returns the agent's settings and a completion check. */
const SCENARIOS = {
  "tasks in files": writeTaskFiles,
  async "tasks in files and a snapshot"() {
    const scenario = await writeTaskFiles();
    const agent = startAgent([executable], { ...scenario.settings, dns: "off" });
    await waitForStatus(agent, (status) => hasServices(status) && status.cluster?.isSettled === true);
    agent.kill();
    await agent.exited;
    return scenario;
  },
  async "tasks from a peer"() {
    const scenario = await writeTaskFiles();
    runTool(["ip", "netns", "add", "peer"]);
    runTool(["ip", "link", "set", "wire", "netns", "peer", "up"]);
    runTool(["ip", "-n", "peer", "address", "add", `${PEER.address}/24`, "dev", "wire"]);
    runTool(["ip", "-n", "peer", "link", "set", "lo", "up"]);
    const run_dir = `${PEER.directory}/run`;
    const settings = { ...scenario.settings, advertise_address: PEER.address, run_dir, dns: "off", l4lb: "off" };
    const peer = startAgent(["ip", "netns", "exec", "peer", executable], settings, PEER.directory);
    await waitForStatus(peer, ({ cluster }) => cluster?.isSettled === true, run_dir);
    await waitUntilIdle(peer);
    return { ...scenario, settings: { join: PEER.address } };
  },
  "tasks from a Mesos master"() {
    const mesos = startMesos();
    mesos.fill(count, (number) => ({
      id: `task.${number}`,
      address: addressOf(number),
      more: discovery(nameOf(number)),
    }));
    return { settings: { mesos_master: mesos.master.url }, isDone: hasServices, framework: "marathon" };
  },
  "tasks from a Mesos agent"() {
    const mesos = startMesos();
    for (const number of numbers) mesos.launch(`task.${number}`, addressOf(number), discovery(nameOf(number)));
    return { settings: { mesos_agent: mesos.agent.url }, isDone: hasServices, framework: "marathon" };
  },
  async "peers in a nodes file"() {
    const peers = numbers.map((number) => ({
      name: `n${number}`,
      address: `10.1.${number >> 7}.${1 + (number & 127)}`,
    }));
    const nodes_file = `${DIRECTORY}/nodes.json`;
    await Bun.write(nodes_file, JSON.stringify({ nodes: [{ name: "own", address: ADDRESS }, ...peers] }));
    const isDone = ({ counts }: AgentStatus) => counts.peers === count;
    return { settings: { nodes_file, node: "own", cluster_secret_file: "" }, isDone };
  },
};

async function waitForStatus(agent: Bun.Subprocess, isDone: Scenario["isDone"], runDir = "/run/dcos-net") {
  const request = async () => {
    if (agent.exitCode !== null) throw new Error("the agent exited; see its output above");
    return readStatus(linuxFiles, runDir);
  };
  await eventually(LIMIT_MS, request, (status) => status?.process.pid === agent.pid && isDone(status));
}

async function waitUntilIdle({ pid }: Bun.Subprocess): Promise<void> {
  const measureMs = async () => {
    const before = readCpuNs(pid);
    await Bun.sleep(1000);
    return (readCpuNs(pid) - before) / 1e6;
  };
  await eventually(LIMIT_MS, measureMs, (usedMs) => usedMs < 50);
}

await serve<null, Reply>(async () => {
  addUplink();
  const { settings, isDone, framework }: Scenario = await SCENARIOS[way]();
  const start = performance.now();
  const agent = startAgent([executable], settings);
  await waitForStatus(agent, isDone);
  const last = `${nameOf(count - 1)}.${framework}`;
  if (framework !== undefined) await waitForName(`${last}.autoip.dcos`);
  const elapsed = performance.now() - start;
  if (framework !== undefined) await waitForName(`${last}.l4lb`);
  const named = performance.now() - start;
  const processor = listNodeProcesses().reduce((sum, pid) => sum + readCpuNs(pid), 0) / 1e6;
  return { elapsed, named, processor, peak: memoryOfNode("VmHWM") };
});
process.exit(0);
