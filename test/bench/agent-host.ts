import { mkdirSync, writeFileSync } from "node:fs";
import { requestApi } from "../../agent/http/client.ts";
import { deriveClusterKey } from "../../gossip/key.ts";
import { openLinux } from "../../kernel/linux.ts";
import { EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { SimulatedCluster, TASKS_PER_APP, TASKS_PER_NODE, tasksOf, VTEP_SUBNET } from "./agent-cluster.ts";
import { startReferenceStack } from "./agent-reference.ts";
import { cpuTimeMs } from "./dns-tools.ts";
import { hostSpec, runTool, serve } from "./host.ts";
import {
  ADDRESS,
  addUplink,
  agentStatus,
  DIRECTORY,
  listNodeProcesses,
  memoryOf,
  memoryOfNode,
  SECRET,
  startAgent,
  timeToKernel,
  waitForName,
} from "./single-agent.ts";

// The host process for agent.ts. Runs a real agent and a simulated cluster in private namespaces.

export interface Spec {
  readonly nodes: number;
  /**
   * `overlay` runs only the overlay, `names` adds DNS and `vips` adds virtual IPs. `reference` runs flanneld and
   * CoreDNS instead of the agent.
   */
  readonly runs: "overlay" | "names" | "vips" | "reference";
  /** Defaults to the current build. */
  readonly executable?: string;
}

/** An idle period, followed by a number of sequential task changes. */
export interface Request {
  readonly seconds: number;
  readonly changes?: number;
  /** Tasks to add at once after the changes. */
  readonly newTasks?: number;
}

export interface Reply {
  /** Time from agent startup until the whole cluster is programmed in the kernel. */
  readonly joinSeconds: number;
  /** The CPU time of the agent and the DNS process until then, and how often each log was fetched. */
  readonly joinCpuSeconds: number;
  readonly fetchesPerLog: number;
  /** The time until DNS has the last of the new tasks. */
  readonly loadSeconds: number;
  /** RSS, anonymous RSS and peak RSS after the idle period, in MB. */
  readonly resident: number;
  readonly own: number;
  readonly peak: number;
  /** CPU usage (percent of one core) and gossip bytes sent per second during the idle period. */
  readonly processor: number;
  readonly sent: number;
  /** Milliseconds from sending each change until the kernel is updated. */
  readonly delays: readonly number[];
  /** The longest wait for an API response during the changes and a repair of the overlay, in milliseconds. */
  readonly stall: number;
}

const GUEST = { id: "guest-000000000001", address: ADDRESS };
const API = { address: "127.0.0.1", port: 62_080 };
const JOIN_LIMIT_MS = 600_000;
const REQUEST_GAP_MS = 25;
const SECOND_PASS_MS = 6000;
const BACKEND_PORT = 8099;
/**
 * Answers pings to the remote tunnel endpoints, and the canary's connections to backends. Otherwise the agent would
 * spend CPU time diagnosing them.
 */
const ECHO = `table ip peers {
  chain echo { type nat hook output priority -100
    ip daddr ${VTEP_SUBNET} icmp type echo-request dnat to ${ADDRESS}; }
  chain backends { type nat hook prerouting priority -100
    ip daddr 9.0.0.0/8 tcp dport 80 dnat to ${ADDRESS}:${BACKEND_PORT}; }
}`;

const { nodes, runs, executable = EXECUTABLE } = hostSpec<Spec>();
const kernel = openLinux();
let cluster: SimulatedCluster | undefined;
let pids: readonly number[] | undefined;
let join = { joinSeconds: 0, joinCpuSeconds: 0, fetchesPerLog: 0 };
let moves = 0;

async function joinCluster(): Promise<number[]> {
  addUplink();
  runTool(["ip", "route", "add", "local", "10.0.0.0/14", "dev", "lo", "src", ADDRESS]);
  runTool(["nft", ECHO]);
  Bun.listen({ hostname: "0.0.0.0", port: BACKEND_PORT, socket: { data() {} } });
  const keys = { primary: deriveClusterKey(Buffer.from(SECRET), undefined), others: [] };
  const log = { debug() {}, info() {}, warn: console.error, error: console.error };
  // The help lists the kinds of facts that a build knows.
  const readsRecords = /\bworkload\b/.test(await Bun.$`${executable} facts --help`.text());
  cluster = await SimulatedCluster.start({ nodes, hasClaims: runs === "vips", readsRecords, guest: GUEST, keys, log });
  mkdirSync(`${DIRECTORY}/state`, { recursive: true, mode: 0o700 });
  writeFileSync(`${DIRECTORY}/state/node-id`, `${GUEST.id}\n`);
  const startedAt = performance.now();
  const agent = startAgent([executable], {
    gossip_address: ADDRESS,
    join: cluster.seed,
    dns: runs === "overlay" ? "off" : "on",
    l4lb: runs === "vips" ? "nftables" : "off",
  });
  while (!(await isSynced())) {
    if (agent.exitCode !== null) throw new Error("the agent exited; see its output above");
    if (performance.now() - startedAt > JOIN_LIMIT_MS)
      throw new Error(`initial sync timed out: ${JSON.stringify(agentStatus())}`);
    await Bun.sleep(250);
  }
  const processes = listNodeProcesses();
  join = {
    joinSeconds: (performance.now() - startedAt) / 1000,
    joinCpuSeconds: processes.reduce((sum, pid) => sum + cpuTimeMs(pid), 0) / 1000,
    fetchesPerLog: cluster.fetchesPerLog,
  };
  return processes;
}

async function isSynced(): Promise<boolean> {
  const { counts, vips, cluster: members } = agentStatus() ?? {};
  const tasks = nodes * TASKS_PER_NODE;
  if (counts?.peers !== nodes || members?.alive !== nodes + 1) return false;
  if (runs === "vips" && vips?.services !== tasks / TASKS_PER_APP) return false;
  const page = await requestApi(API, "/v1/tasks?limit=1").catch(() => ({}));
  if ((page as { total?: number }).total !== tasks) return false;
  // The status counts the desired services. A virtual IP gets its name once the kernel has it.
  if (runs === "vips") await waitForName(`${tasksOf(nodes - 1).at(-1)?.name}.marathon.l4lb`);
  return true;
}

async function measureLoad(tasks: number): Promise<number> {
  const name = cluster?.addTasks(tasks);
  const startedAt = performance.now();
  await waitForName(`${name}.marathon.autoip.dcos`, TASKS_PER_APP);
  return (performance.now() - startedAt) / 1000;
}

async function measureLongestWait(isDone: () => boolean): Promise<number> {
  let longest = 0;
  for (; !isDone(); await Bun.sleep(REQUEST_GAP_MS)) {
    const start = performance.now();
    await requestApi(API, "/v1/version");
    longest = Math.max(longest, performance.now() - start);
  }
  return longest;
}

/** Deletes a peer's route, which makes the agent compare all routes twice. */
async function awaitRouteRepair(): Promise<void> {
  const repairs = agentStatus()?.counts.repairs;
  runTool(["ip", "route", "delete", "9.0.5.0/24"]);
  await eventually(
    JOIN_LIMIT_MS,
    async () => agentStatus()?.counts.repairs,
    (count) => count !== repairs,
  );
  await Bun.sleep(SECOND_PASS_MS);
}

await serve<Request, Reply>(async ({ seconds, changes = 0, newTasks = 0 }) => {
  pids ??= await (runs === "reference" ? startReferenceStack(nodes) : joinCluster());
  const sum = (of: (pid: number) => number): number => (pids ?? []).reduce((all, pid) => all + of(pid), 0);
  const megabytes = (key: Parameters<typeof memoryOf>[1]): number =>
    (runs === "reference" ? sum((pid) => memoryOf(pid, key)) : memoryOfNode(key)) / 1e6;
  const [usedMs, sentBytes] = [sum(cpuTimeMs), cluster?.receivedBytes ?? 0];
  await Bun.sleep(seconds * 1000);
  const idle = {
    resident: megabytes("VmRSS"),
    own: megabytes("RssAnon"),
    peak: megabytes("VmHWM"),
    processor: (sum(cpuTimeMs) - usedMs) / seconds / 10,
    sent: ((cluster?.receivedBytes ?? 0) - sentBytes) / seconds,
  };
  const delays: number[] = [];
  let isDone = changes === 0;
  const stall = measureLongestWait(() => isDone);
  while (delays.length < changes) {
    delays.push(await timeToKernel(kernel, () => cluster?.moveTask(`9.0.0.${100 + (moves++ % 100)}`)));
    await Bun.sleep(100);
  }
  if (changes > 0) await awaitRouteRepair();
  isDone = true;
  return { ...idle, ...join, delays, stall: await stall, loadSeconds: newTasks > 0 ? await measureLoad(newTasks) : 0 };
});
process.exit(0);
