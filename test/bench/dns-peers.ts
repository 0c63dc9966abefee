import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../support/free-port.ts";
import { checkPrograms, type ServerUnderTest, withServers } from "./dns-compare.ts";
import { latencyQuantile, measureLatencies } from "./dns-latency.ts";
import { PROGRAMS, type Program, startKnot } from "./dns-programs.ts";
import { isReady } from "./dns-ready.ts";
import { type Load, type Run, residentMb, runDnsperf, startDnsServer, writeQueries } from "./dns-tools.ts";
import { buildGoProgram, COREDNS } from "./go-programs.ts";
import { type Compared, summarize } from "./measurement.ts";
import { measureAlternately, paired } from "./paired.ts";
import { formatMeasurement, HEAD, writeResults } from "./report.ts";

// Compares one DNS worker with other single-threaded DNS servers.
// Usage: bun test/bench/dns-peers.ts [--runs N] [NAMES...]
// For each zone size, measures elapsed and CPU time per 1,000 queries, then p50 and p99 latency at half the slower
// server's maximum rate, then RSS. Repeats all but the latency measurement for cached responses. Writes
// bench-results/dns-peers.json. Reports and skips servers that load too slowly, and CoreDNS if its build fails.
// Exit status: 0 on success, 1 if a program is missing.

const SIZES: readonly number[] = [1000, 1_000_000];
/** The records for the cache benchmark. */
const CACHED = { names: 1000, ttl: 3600 };
const LOAD_LIMIT_MS = 60_000;
/** Duration of each latency run. */
const LATENCY_SECONDS = 1;
/**
 * The default socket buffer (208 KiB) holds 194 of these queries. With fewer in flight, a server that pauses drops
 * nothing, so the client never waits for a timeout.
 */
const LOAD: Load = { seconds: 1, sockets: 8, inFlight: 160 };
/** The budget is 1.2 times the throughput of these servers. */
const BASELINES = { local: "knotd", kept: "unbound" };
const BUDGET = { ratio: 0.83 };
const MEMORY = { names: 1_000_000, budget: { ratio: 1.5 } };

type Keep = (server: Bun.Subprocess) => Bun.Subprocess;

interface Peer extends ServerUnderTest {
  readonly name: string;
}

/** The p50 and p99 latency of one run, in microseconds. */
interface Latencies {
  readonly p50: number;
  readonly p99: number;
}

interface Candidate {
  readonly name: string;
  readonly start: (directory: string, port: number) => Bun.Subprocess;
}

/** Starts the candidates and returns those that load their records in time. */
async function startPeers(
  directory: string,
  keep: Keep,
  names: number,
  what: string,
  candidates: readonly Candidate[],
): Promise<Peer[]> {
  const peers: Peer[] = [];
  for (const { name, start } of candidates) {
    const own = join(directory, name);
    mkdirSync(own);
    const port = await freePort();
    const server = keep(start(own, port));
    if (await isReady(server, port, names, LOAD_LIMIT_MS)) peers.push({ name, port, pid: server.pid });
    else {
      server.kill("SIGKILL");
      console.log(`skipping ${name} (${what}): loading the records took more than ${LOAD_LIMIT_MS / 1000} s`);
    }
  }
  return peers;
}

function sizeText(names: number): string {
  return `${names.toLocaleString("en-US")} records`;
}

/** Results for dcos-net and a reference server, in run order. */
interface Pair<T> {
  readonly dcosNet: readonly T[];
  readonly baseline: readonly T[];
}

const NOTHING = { dcosNet: [], baseline: [] };

/** Builds a report row that compares one metric. */
function line<T>(reference: string, name: string, unit: string, pair: Pair<T>, figure: (taken: T) => number): Compared {
  const [dcosNet, baseline] = [summarize(pair.dcosNet.map(figure)), summarize(pair.baseline.map(figure))];
  return { name, reference, unit, dcosNet, baseline };
}

function speedLines(
  title: string,
  peer: string,
  baselineName: string,
  pair: Pair<Run>,
): [elapsed: Compared, processor: Compared] {
  const budget = peer === baselineName ? { budget: BUDGET } : {};
  return [
    { ...line(peer, `${title}: time per 1,000 queries`, "ms", pair, (run) => run.elapsed), ...budget },
    { ...line(peer, `${title}: CPU time per 1,000 queries`, "ms", pair, (run) => run.processor), ...budget },
  ];
}

function latencyLines(title: string, peer: string, pair: Pair<Latencies>): Compared[] {
  return [
    line(peer, `${title}: p50 latency`, "µs", pair, ({ p50 }) => p50),
    line(peer, `${title}: p99 latency`, "µs", pair, ({ p99 }) => p99),
  ];
}

function memoryLine(title: string, peer: string, dcosNet: ServerUnderTest, baseline: ServerUnderTest): Compared {
  const pair = { dcosNet: [residentMb(dcosNet.pid)], baseline: [residentMb(baseline.pid)] };
  return line(peer, `${title}: RSS`, "MB", pair, (megabytes) => megabytes);
}

/** Measures authoritative responses from a zone with `names` records. */
function measureLocal(names: number, runs: number): Promise<Compared[]> {
  return withServers(async (directory, keep) => {
    const queries = writeQueries(directory, names);
    const { server, port } = await startDnsServer(names);
    const dcosNet: ServerUnderTest = { port, pid: keep(server).pid };
    const candidates = installed().map(({ name, start }) => ({
      name,
      start: (own: string, port: number) => start(own, port, names),
    }));
    const peers = await startPeers(directory, keep, names, sizeText(names), candidates);
    const speeds = await measureThroughput(queries, dcosNet, peers, runs);
    const lines: Compared[] = [];
    for (const [index, peer] of peers.entries()) {
      const title = `${sizeText(names)} vs. ${peer.name}`;
      const speed = speedLines(title, peer.name, BASELINES.local, speeds[index] ?? NOTHING);
      const rate = halfOfSlower(speed[0]);
      const take = async (side: ServerUnderTest): Promise<Latencies> => {
        const waits = await measureLatencies(directory, queries, side.port, rate, LATENCY_SECONDS);
        return { p50: latencyQuantile(waits, 0.5) * 1000, p99: latencyQuantile(waits, 0.99) * 1000 };
      };
      const waits = await paired(
        Math.ceil(runs / 2),
        () => take(dcosNet),
        () => take(peer),
      );
      const isBudgeted = peer.name === BASELINES.local && names === MEMORY.names;
      const memory = { ...memoryLine(title, peer.name, dcosNet, peer), ...(isBudgeted && { budget: MEMORY.budget }) };
      lines.push(...speed, ...latencyLines(title, peer.name, waits), memory);
    }
    return lines;
  });
}

/** Measures cached responses. Each server fetches each name once from the same Knot server. */
function measureCached(runs: number): Promise<Compared[]> {
  return withServers(async (directory, keep) => {
    const queries = writeQueries(directory, CACHED.names);
    const upstreamPort = await freePort();
    const upstream = keep(startKnot(directory, upstreamPort, CACHED.names, CACHED.ttl));
    await isReady(upstream, upstreamPort, CACHED.names, LOAD_LIMIT_MS);
    const { server, port } = await startDnsServer(0, upstreamPort);
    const dcosNet: ServerUnderTest = { port, pid: keep(server).pid };
    const candidates = installed().flatMap(({ name, forward }) =>
      forward === undefined ? [] : [{ name, start: (own: string, port: number) => forward(own, port, upstreamPort) }],
    );
    const peers = await startPeers(directory, keep, CACHED.names, "cache", candidates);
    const speeds = await measureThroughput(queries, dcosNet, peers, runs);
    return peers.flatMap((peer, index) => {
      const title = `Cache vs. ${peer.name}`;
      const speed = speedLines(title, peer.name, BASELINES.kept, speeds[index] ?? NOTHING);
      return [...speed, memoryLine(title, peer.name, dcosNet, peer)];
    });
  });
}

function installed(): readonly Program[] {
  return PROGRAMS.filter(({ command }) => checkPrograms(command) === undefined);
}

/** Measures the servers alternately. Returns one comparison per peer, in order. */
async function measureThroughput(
  queries: string,
  dcosNet: ServerUnderTest,
  peers: readonly Peer[],
  runs: number,
): Promise<Pair<Run>[]> {
  const sides = [dcosNet, ...peers].map((side) => () => runDnsperf(queries, side.port, side.pid, LOAD));
  const [dcosNetRuns = [], ...baselineRuns] = await measureAlternately(runs, sides);
  return baselineRuns.map((baseline) => ({ dcosNet: dcosNetRuns, baseline }));
}

/** Returns half the slower server's throughput, in queries per second. */
function halfOfSlower({ dcosNet, baseline }: Compared): number {
  return Math.floor(1e6 / Math.max(dcosNet.median, baseline.median) / 2);
}

const { values, positionals } = parseArgs({
  options: { runs: { type: "string", default: "3" } },
  allowPositionals: true,
});
const runs = Number(values.runs);
const sizes = positionals.length === 0 ? SIZES : positionals.map(Number);
if (![runs, ...sizes].every((number) => Number.isInteger(number) && number > 0)) {
  console.error("usage: dns-peers [--runs N] [NAMES...]");
  process.exit(2);
}
const client = checkPrograms("dnsperf");
if (client !== undefined) {
  console.error(`cannot run dns-peers: ${client}`);
  process.exit(1);
}
const noCoreDns = await buildGoProgram(COREDNS);
if (noCoreDns !== undefined) console.log(`skipping CoreDNS: ${noCoreDns}`);
const missing = checkPrograms(...PROGRAMS.map(({ command }) => command).filter((command) => command !== COREDNS.path));
if (missing !== undefined) {
  console.log(`skipping part of dns-peers: ${missing}`);
  process.exitCode = 1;
}
console.log(HEAD);
const measured: Compared[] = [];
for (const measure of [...sizes.map((names) => () => measureLocal(names, runs)), () => measureCached(runs)]) {
  const lines = await measure();
  for (const measurement of lines) console.log(formatMeasurement(measurement));
  measured.push(...lines);
  await writeResults("dns-peers", measured);
}
