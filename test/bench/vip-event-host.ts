import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { openLinux } from "../../kernel/linux.ts";
import { hostSpec, runTool, serve } from "./host.ts";
import { addressOf, agentStatus, DIRECTORY, memoryOf, startSingleAgent, timeToKernel } from "./single-agent.ts";

export interface Spec {
  readonly executable: string;
  readonly vips: number;
}

export interface Request {
  /** The number of sequential changes to one backend. */
  readonly changes: number;
  /** Scrapes the metrics `count` times, with this many tracked connections. */
  readonly scrapes?: { readonly count: number; readonly flows: number };
}

export interface Reply {
  /** Milliseconds from replacing a task file until the nftables ruleset changes. */
  readonly delays: readonly number[];
  /** The duration of each scrape, in milliseconds. */
  readonly scrapeTimes: readonly number[];
  /** Final and peak RSS, in bytes. */
  readonly resident: number;
  readonly peak: number;
}

// The host process for vip-event.ts and traffic.ts. Runs a single real agent in a private network namespace.

const TASKS = `${DIRECTORY}/tasks`;
const BACKENDS = 3;
const TASKS_PER_FILE = 3000;
const LIMIT_MS = 120_000;
/** Time for the agent to become idle before the first change. */
const WARM_UP_MS = 15_000;
/** Delay between changes. */
const PAUSE_MS = 20;
const SCRAPE_PAUSE_MS = 500;

const { executable, vips } = hostSpec<Spec>();
let agent: Bun.Subprocess | undefined;

function taskOf(number: number, address: string) {
  const vip = Math.floor(number / BACKENDS);
  const ports = [{ container: 8080, vips: [`bench${vip}:80`] }];
  return { id: `task.${number}`, name: `bench${vip}`, mode: "container", addresses: [address], ports };
}

function writeTasks(name: string, tasks: readonly object[]): void {
  writeFileSync(`${DIRECTORY}/${name}`, JSON.stringify({ framework: "bench", tasks }));
  renameSync(`${DIRECTORY}/${name}`, `${TASKS}/${name}`);
}

async function start(): Promise<Bun.Subprocess> {
  mkdirSync(TASKS, { recursive: true });
  const all = Array.from({ length: vips * BACKENDS }, (_, number) => taskOf(number, addressOf(number)));
  for (let at = 0; at < all.length; at += TASKS_PER_FILE) {
    writeTasks(`part-${at}.json`, all.slice(at, at + TASKS_PER_FILE));
  }
  change(0);
  const child = startSingleAgent([executable], { task_dir: TASKS });
  const started = performance.now();
  while (services() !== vips + 1) {
    if (child.exitCode !== null) throw new Error("the agent exited; see its output above");
    if (performance.now() - started > LIMIT_MS)
      throw new Error(`only ${services()} services were programmed within ${LIMIT_MS} ms`);
    await Bun.sleep(500);
  }
  await Bun.sleep(WARM_UP_MS);
  return child;
}

function services(): number {
  const { vips: status, cluster } = agentStatus() ?? {};
  return cluster?.isSettled === true ? (status?.services ?? 0) : 0;
}

/** Changes the backend address of one extra virtual IP. */
function change(number: number): void {
  writeTasks("change.json", [taskOf(vips * BACKENDS, `10.200.0.${1 + (number % 250)}`)]);
}

const kernel = openLinux();
let number = 0;

async function delay(): Promise<number> {
  await Bun.sleep(PAUSE_MS);
  return timeToKernel(kernel, () => change(++number));
}

/** Creates translated UDP flows to a documentation address, which a dummy route keeps inside this namespace. */
async function trackFlows(count: number): Promise<void> {
  runTool(["ip", "route", "replace", "192.0.2.0/24", "dev", "lo"]);
  kernel.setSysctl("net/netfilter/nf_conntrack_udp_timeout", "3600");
  kernel.nftables.run([
    "add table ip bench",
    "add chain ip bench output { type nat hook output priority -100 ; }",
    "add rule ip bench output ip daddr 192.0.2.1 dnat to 192.0.2.2",
  ]);
  while (Number(kernel.sysctl("net/netfilter/nf_conntrack_count")) < count) {
    const sockets = await Promise.all(Array.from({ length: 500 }, () => Bun.udpSocket({ socket: { error() {} } })));
    const port = 1000 + ++number;
    for (const socket of sockets) socket.send("?", port, "192.0.2.1");
    for (const socket of sockets) socket.close();
  }
}

async function scrape(): Promise<number> {
  await Bun.sleep(SCRAPE_PAUSE_MS);
  const startedAt = performance.now();
  const response = await fetch("http://127.0.0.1:62080/metrics");
  if (!(await response.text()).includes("dcos_net_l4lb_vips")) throw new Error(`scrape failed: ${response.status}`);
  return performance.now() - startedAt;
}

await serve<Request, Reply>(async ({ changes, scrapes }) => {
  agent ??= await start();
  const delays: number[] = [];
  while (delays.length < changes) delays.push(await delay());
  if (scrapes !== undefined) await trackFlows(scrapes.flows);
  const scrapeTimes: number[] = [];
  while (scrapeTimes.length < (scrapes?.count ?? 0)) scrapeTimes.push(await scrape());
  return { delays, scrapeTimes, resident: memoryOf(agent.pid, "VmRSS"), peak: memoryOf(agent.pid, "VmHWM") };
});
process.exit(0);
