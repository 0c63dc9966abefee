import type { AgentStatus } from "../../host/status-file.ts";
import { FakeMesos } from "../fake-mesos/mesos.ts";
import { EXECUTABLE, eventually } from "../support/lab.ts";
import { hostSpec, serve } from "./host.ts";
import { ADDRESS, addressOf, agentStatus, DIRECTORY, discovery, memoryOf, startSingleAgent } from "./single-agent.ts";

// The host process for growth.ts. Starts an agent with an input of the requested size.

export interface Spec {
  readonly way: keyof typeof SCENARIOS;
  readonly count: number;
}

export interface Reply {
  /** Milliseconds from startup until the kernel is fully programmed. */
  readonly elapsed: number;
  /** Peak RSS during startup, in bytes. */
  readonly peak: number;
}

const BACKENDS = 4;
const TASKS_PER_FILE = 2000;
const LIMIT_MS = 300_000;

const { way, count } = hostSpec<Spec>();
const numbers = Array.from({ length: count }, (_, number) => number);
const nameOf = (number: number) => `app${Math.floor(number / BACKENDS)}`;
const hasServices = ({ vips }: AgentStatus) => vips?.services === count / BACKENDS;
const startMesos = () => new FakeMesos({ id: "S1", hostname: ADDRESS, pidAddress: ADDRESS });

/** Each scenario prepares its input and returns the agent's settings and a completion check. */
const SCENARIOS = {
  async "tasks in files"() {
    const tasks = numbers.map((number) => ({
      id: `task.${number}`,
      name: nameOf(number),
      addresses: [addressOf(number)],
      ports: [{ container: 8080, vips: [`${nameOf(number)}:80`] }],
    }));
    for (let at = 0; at < count; at += TASKS_PER_FILE) {
      await Bun.write(`${DIRECTORY}/tasks/${at}.json`, JSON.stringify({ tasks: tasks.slice(at, at + TASKS_PER_FILE) }));
    }
    return { settings: { task_dir: `${DIRECTORY}/tasks` }, isDone: hasServices };
  },
  "tasks from a Mesos master"() {
    const mesos = startMesos();
    mesos.fill(count, (number) => ({
      id: `task.${number}`,
      address: addressOf(number),
      more: discovery(nameOf(number)),
    }));
    return { settings: { mesos_master: mesos.master.url }, isDone: hasServices };
  },
  "tasks from a Mesos agent"() {
    const mesos = startMesos();
    for (const number of numbers) mesos.launch(`task.${number}`, addressOf(number), discovery(nameOf(number)));
    return { settings: { mesos_agent: mesos.agent.url }, isDone: hasServices };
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

await serve<null, Reply>(async () => {
  const { settings, isDone } = await SCENARIOS[way]();
  const start = performance.now();
  const agent = startSingleAgent([EXECUTABLE], settings);
  const request = async () => {
    if (agent.exitCode !== null) throw new Error("the agent exited; see its output above");
    return agentStatus();
  };
  await eventually(LIMIT_MS, request, (status) => status !== undefined && isDone(status));
  return { elapsed: performance.now() - start, peak: memoryOf(agent.pid, "VmHWM") };
});
process.exit(0);
