import type { AgentStatus } from "../../host/status-file.ts";
import { FakeMesos } from "../fake-mesos/mesos.ts";
import { EXECUTABLE, eventually } from "../support/lab.ts";
import { hostSpec, serve } from "./host.ts";
import { ADDRESS, addressOf, agentStatus, DIRECTORY, discovery, memoryOf, startLoneAgent } from "./lone-agent.ts";

// The other side of test/bench/growth.ts: an agent that starts with so much to read.

export interface Spec {
  readonly way: keyof typeof WAYS;
  readonly count: number;
}

export interface Reply {
  /** From the start until all is in the kernel, milliseconds. */
  readonly took: number;
  /** Resident at most until then, bytes. */
  readonly peak: number;
}

const BACKENDS = 4;
const TASKS_OF_FILE = 2000;
const LIMIT_MS = 300_000;

const { way, count } = hostSpec<Spec>();
const numbers = Array.from({ length: count }, (_, number) => number);
const nameOf = (number: number) => `app${Math.floor(number / BACKENDS)}`;
const hasServices = ({ vips }: AgentStatus) => vips?.services === count / BACKENDS;
const startMesos = () => new FakeMesos({ id: "S1", hostname: ADDRESS, pidAddress: ADDRESS });

/** Each prepares the input, and gives the settings that lead to it and what shows that it is in force. */
const WAYS = {
  async "tasks in files"() {
    const tasks = numbers.map((number) => ({
      id: `task.${number}`,
      name: nameOf(number),
      addresses: [addressOf(number)],
      ports: [{ container: 8080, vips: [`${nameOf(number)}:80`] }],
    }));
    for (let at = 0; at < count; at += TASKS_OF_FILE) {
      await Bun.write(`${DIRECTORY}/tasks/${at}.json`, JSON.stringify({ tasks: tasks.slice(at, at + TASKS_OF_FILE) }));
    }
    return { settings: { task_dir: `${DIRECTORY}/tasks` }, isDone: hasServices };
  },
  "tasks of a Mesos master"() {
    const mesos = startMesos();
    mesos.fill(count, (number) => ({
      id: `task.${number}`,
      address: addressOf(number),
      more: discovery(nameOf(number)),
    }));
    return { settings: { mesos_master: mesos.master.url }, isDone: hasServices };
  },
  "tasks of a Mesos agent"() {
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
  const { settings, isDone } = await WAYS[way]();
  const start = performance.now();
  const agent = startLoneAgent([EXECUTABLE], settings);
  const ask = async () => {
    if (agent.exitCode !== null) throw new Error("the agent ended: its message is above");
    return agentStatus();
  };
  await eventually(LIMIT_MS, ask, (status) => status !== undefined && isDone(status));
  return { took: performance.now() - start, peak: memoryOf(agent.pid, "VmHWM") };
});
process.exit(0);
