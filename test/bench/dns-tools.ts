import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RUNTIME_SETTINGS } from "../../bin/runtime-settings.ts";
import { compileProgram } from "./compiled.ts";
import { benchName } from "./dns-names.ts";
import { linesOf } from "./lines.ts";

/** The load that dnsperf generates. */
export interface Load {
  /** Duration of each run. */
  readonly seconds: number;
  /** Number of sockets that share the outstanding queries. */
  readonly sockets: number;
  readonly inFlight: number;
}

/** Models resolvers: few clients, each with many outstanding queries. */
const PIPELINED: Load = { seconds: 2, sockets: 8, inFlight: 500 };

/** The result of one dnsperf run, in milliseconds per 1,000 queries. */
export interface Run {
  /** Elapsed time, including client overhead. */
  readonly elapsed: number;
  /** The server's CPU time. */
  readonly processor: number;
}

/** Writes a dnsperf input file with random queries for a zone of `names` records. Returns its path. */
export function writeQueries(directory: string, names: number): string {
  const path = join(directory, "queries");
  const order = Array.from({ length: 50_000 }, () => Math.floor(Math.random() * names));
  writeFileSync(path, order.map((index) => `${benchName(index)} A\n`).join(""));
  return path;
}

export interface Started {
  readonly server: Bun.Subprocess<"pipe", "pipe", "inherit">;
  readonly port: number;
  /** Reads the server's next line of output. */
  line(): Promise<string>;
}

/** Runs dns-server.ts in a child process with these arguments. */
export async function startDnsServer(...given: readonly (string | number)[]): Promise<Started> {
  const program = await compileProgram("test/bench/dns-server.ts", "dns/fast/worker.ts");
  const server = Bun.spawn([program, ...given.map(String)], {
    stdio: ["pipe", "pipe", "inherit"],
    env: { ...RUNTIME_SETTINGS, ...process.env },
  });
  const lines = linesOf(server.stdout);
  const line = async (): Promise<string> => (await lines.next()).value ?? "";
  return { server, port: Number(await line()), line };
}

/**
 * Runs dnsperf once. `server` is the server's process or processes, and `enter` the prefix of the command. If `rcode` is
 * given, throws unless all responses have it.
 */
export async function runDnsperf(
  queries: string,
  port: number,
  server: number | readonly number[],
  load = PIPELINED,
  { address = "127.0.0.1", enter = [] as readonly string[], rcode = "" } = {},
): Promise<Run> {
  const readCpuMs = (): number => [server].flat().reduce((sum, pid) => sum + cpuTimeMs(pid), 0);
  const before = readCpuMs();
  const target = ["-s", address, "-p", String(port), "-d", queries];
  const { seconds, sockets, inFlight } = load;
  const how = ["-l", String(seconds), "-c", String(sockets), "-T", "1", "-q", String(inFlight)];
  const client = Bun.spawn([...enter, "dnsperf", ...target, ...how], { stdio: ["ignore", "pipe", "ignore"] });
  const report = await new Response(client.stdout).text();
  await client.exited;
  const completed = Number(/Queries completed:\s+(\d+)/.exec(report)?.[1] ?? 0);
  const rate = Number(/Queries per second:\s+([\d.]+)/.exec(report)?.[1] ?? 0);
  if (completed === 0 || rate === 0) throw new Error(`dnsperf completed no queries: ${report}`);
  if (rcode !== "" && !report.includes(` ${rcode} ${completed} (`)) throw new Error(`expected ${rcode}: ${report}`);
  return { elapsed: 1e6 / rate, processor: (readCpuMs() - before) / (completed / 1000) };
}

/**
 * Returns a process's CPU time in milliseconds. Fields 14 and 15 of /proc/<pid>/stat count hundredths of a second; see
 * proc(5).
 */
export function cpuTimeMs(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/** Returns a process's RSS in MB, from VmRSS in /proc/<pid>/status. */
export function residentMb(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  return Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1]) / 1000;
}
