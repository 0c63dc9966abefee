import { join } from "node:path";
import { parseArgs } from "node:util";
import { AGENT, SCALE } from "../bench/agent.ts";
import { CONTAINER_START, VIP_ROUNDS } from "../bench/churn.ts";
import { BURST, CHAIN, PLAIN } from "../bench/cni.ts";
import { COMPOSE } from "../bench/compose.ts";
import { DNS_LOCAL } from "../bench/dns.ts";
import { DNS_FORWARD } from "../bench/dns-forward.ts";
import { DNS_NODE } from "../bench/dns-node.ts";
import { DNS_UPDATE } from "../bench/dns-update.ts";
import { DOCKER, DOCKER_NEWER } from "../bench/docker.ts";
import { ENCRYPTION, ENCRYPTION_KERNEL } from "../bench/encryption.ts";
import { ENGINE_FAILOVER } from "../bench/engine-failover.ts";
import { FAILOVER } from "../bench/failover.ts";
import { FLOW_CACHE, FLOW_CACHE_FIREWALLS } from "../bench/flow-cache.ts";
import { GROWTH } from "../bench/growth/growth.ts";
import { IDLE } from "../bench/idle.ts";
import { L7, L7_THROUGHPUT } from "../bench/l7.ts";
import { L7_ROLLING } from "../bench/l7-rolling.ts";
import { LABELS } from "../bench/labels.ts";
import { LEASES } from "../bench/leases.ts";
import { LOAD } from "../bench/load.ts";
import { MANY_NETWORKS } from "../bench/many-networks.ts";
import type { Benchmark } from "../bench/measurement.ts";
import { MESOS } from "../bench/mesos.ts";
import { MESOS_ELECTION } from "../bench/mesos-election.ts";
import { NOMAD_CHECK } from "../bench/nomad.ts";
import { PAGE as NETWORK_PAGE } from "../bench/page.ts";
import { PEERS_PROGRAMMED } from "../bench/peers.ts";
import { POLICY } from "../bench/policy.ts";
import { REFUSALS } from "../bench/refusals.ts";
import { formatMeasurement, HEAD, writeResults } from "../bench/report.ts";
import { SHORT_NAMES, SHORT_NAMES_NEWER } from "../bench/short-names.ts";
import { STARTUP } from "../bench/startup.ts";
import { TRAFFIC } from "../bench/traffic.ts";
import { TRAFFIC_CACHED, TUNNEL, TUNNEL_FRAMES, TUNNEL_IPERF } from "../bench/tunnel.ts";
import { VIP_EVENT } from "../bench/vip-event.ts";
import { VIP_IPVS } from "../bench/vip-ipvs.ts";
import { VIP_LARGE } from "../bench/vip-large.ts";
import { VIP_NFT } from "../bench/vip-nft.ts";
import { VIP_SOCKET } from "../bench/vip-socket.ts";
import { sweepLabsBeforeExit } from "../support/lab/lab.ts";
import { PAGE, writePage } from "./bench-page.ts";

// Runs benchmarks and prints each measurement with its baseline and budget.
// Usage: bun test/runner/bench.ts [NAME...] [--runs N] [--page]
// Results are saved in bench-results/NAME.json, and --page also updates docs/reference/benchmarks.md.
// Standalone benchmarks take minutes, print their own output and run only if named.
// Exit status: 0 if all benchmarks ran (even if over budget), 1 if one could not run or a standalone benchmark failed,
// 2 for invalid usage.

const BENCHMARKS: readonly Benchmark[] = [
  STARTUP,
  PLAIN,
  CHAIN,
  BURST,
  LABELS,
  LEASES,
  REFUSALS,
  PEERS_PROGRAMMED,
  TUNNEL,
  TUNNEL_FRAMES,
  FLOW_CACHE,
  FLOW_CACHE_FIREWALLS,
  TUNNEL_IPERF,
  ENCRYPTION,
  ENCRYPTION_KERNEL,
  POLICY,
  TRAFFIC,
  TRAFFIC_CACHED,
  IDLE,
  CONTAINER_START,
  DNS_NODE,
  AGENT,
  SCALE,
  LOAD,
  GROWTH,
  DNS_LOCAL,
  VIP_EVENT,
  VIP_ROUNDS,
  FAILOVER,
  ENGINE_FAILOVER,
  L7,
  L7_ROLLING,
  L7_THROUGHPUT,
  MESOS,
  MESOS_ELECTION,
  NOMAD_CHECK,
  VIP_IPVS,
  VIP_NFT,
  VIP_LARGE,
  DNS_FORWARD,
  DNS_UPDATE,
  DOCKER,
  DOCKER_NEWER,
  COMPOSE,
  SHORT_NAMES,
  SHORT_NAMES_NEWER,
  MANY_NETWORKS,
  VIP_SOCKET,
  NETWORK_PAGE,
];
/** The command for each standalone benchmark. */
const PROGRAMS: ReadonlyMap<string, readonly string[]> = new Map([
  ["dns-peers", ["test/bench/dns-peers.ts"]],
  ["soak", ["test/bench/soak.ts", "--kill"]],
  ["flow-cache-soak", ["test/bench/flow-cache-soak.ts"]],
  ["calm", ["test/bench/soak.ts", "--nodes=10", "--minutes=10"]],
  ["gossip", ["test/bench/gossip.ts", "spread", "idle", "deaths"]],
  ["gossip-hour", ["test/bench/gossip.ts", "hour"]],
  ["gossip-large", ["test/bench/gossip.ts", "large"]],
  ["gossip-serf", ["test/bench/gossip-serf.ts"]],
]);

/** Runs a benchmark. Returns false if a prerequisite is missing. */
async function measure({ name, runs, whyNot, run }: Benchmark, wanted: number | undefined): Promise<boolean> {
  const reason = whyNot();
  if (reason !== undefined) {
    console.log(`cannot run ${name}: ${reason}`);
    return false;
  }
  const measurements = await run(wanted ?? runs);
  await writeResults(name, measurements);
  for (const measurement of measurements) console.log(formatMeasurement(measurement));
  return true;
}

/** The standalone benchmark that is running. */
let program: Bun.Subprocess | undefined;

/** Labs consist of detached processes, which a signal does not reach. */
async function exitCleanly(): Promise<never> {
  program?.kill();
  await program?.exited;
  await sweepLabsBeforeExit();
  process.exit(1);
}

/** Runs a standalone benchmark. Returns true if it succeeds. */
async function runProgram(command: readonly string[]): Promise<boolean> {
  const root = join(import.meta.dir, "../..");
  program = Bun.spawn([process.execPath, ...command], { cwd: root, stdio: ["ignore", "inherit", "inherit"] });
  return (await program.exited) === 0;
}

const { values, positionals } = parseArgs({
  options: { runs: { type: "string" }, page: { type: "boolean", default: false } },
  allowPositionals: true,
});
const runs = values.runs === undefined ? undefined : Number(values.runs);
const chosen = positionals.length === 0 ? BENCHMARKS : BENCHMARKS.filter(({ name }) => positionals.includes(name));
const programs = [...PROGRAMS].filter(([name]) => positionals.includes(name));
const usable = runs === undefined || (Number.isInteger(runs) && runs > 0);
if (chosen.length + programs.length < positionals.length || !usable) {
  const names = [...BENCHMARKS.map(({ name }) => name), ...PROGRAMS.keys()];
  console.error(`usage: bench [--runs N] [--page] [NAME...]; benchmarks: ${names.join(", ")}`);
  process.exit(2);
}
/** Set by a signal. Awaiting it keeps the next benchmark from starting. */
let exiting: Promise<never> | undefined;
for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.on(signal, () => {
    exiting ??= exitCleanly();
  });
}
if (chosen.length > 0) console.log(HEAD);
const measured: string[] = [];
for (const benchmark of chosen) {
  try {
    if (await measure(benchmark, runs)) measured.push(benchmark.name);
    else process.exitCode = 1;
  } catch (error) {
    // Continue with the remaining benchmarks.
    console.error(`${benchmark.name} failed:`, error);
    process.exitCode = 1;
  }
  await exiting;
}
for (const [name, command] of programs) {
  if (await runProgram(command)) measured.push(name);
  else process.exitCode = 1;
  await exiting;
}
if (values.page) {
  writePage(measured);
  console.log(`updated ${PAGE}`);
}
