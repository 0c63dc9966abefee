import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { L7Balancer } from "../support/l7lb/l7-balancer.ts";
import { byFacts } from "../support/l7lb/l7-deploys.ts";
import { readCpuNs } from "./cpu-time.ts";
import { runTool } from "./host.ts";
import { measureAlternately } from "./paired.ts";

const SERVER_PORTS = [8900, 8901, 8902, 8903, 8904];
const BASELINE_PORTS = { plain: 8888, equivalent: 8889 } as const;
/** The sides take turns this often, so that they see the same background load. */
const SLICE_MS = 50;
const SLICES_PER_RUN = 40;
/** Lets the requests in flight finish before the next side starts. */
const GAP_MS = 3;

const COMMON = `
defaults
  mode http
  timeout connect 3s
  timeout client 30s
  timeout server 30s`;

/** The backends are static HAProxy responses, to keep their overhead minimal. */
const SERVERS = `${COMMON}
frontend servers
  bind 127.0.0.1:${SERVER_PORTS[0]}-${SERVER_PORTS.at(-1)}
  http-request return status 200 content-type text/plain string ok
`;

/** The retries and forwarding headers that dcos-net configures for every HTTP application. */
const EQUIVALENT_LINES = `
  retry-on conn-failure empty-response
  http-request disable-l7-retry unless METH_GET || METH_OPTIONS
  http-request set-header X-Forwarded-Port %[dst_port]
  http-request del-header X-Forwarded-Proto`;

function renderBaseline(name: keyof typeof BASELINE_PORTS): string {
  return `
global
  log /dev/log local0
  stats socket /run/${name}.sock
${COMMON}
frontend http
  bind 127.0.0.1:${BASELINE_PORTS[name]}
  log global
  option httplog
  use_backend web if { hdr(host) -i web.example }
backend web
  option forwardfor
  option http-server-close${name === "equivalent" ? EQUIVALENT_LINES : ""}
${SERVER_PORTS.map((port) => `  server s${port} 127.0.0.1:${port}`).join("\n")}
`;
}

export interface ThroughputRun {
  /** Successful requests per second. */
  readonly rate: number;
  /** HAProxy's CPU time per request, in microseconds. */
  readonly cpu: number;
}

export type Throughput = Readonly<Record<"dcosNet" | keyof typeof BASELINE_PORTS, readonly ThroughputRun[]>>;

/** Compares the generated configuration with two hand-written ones. Call it inside a benchmark host. */
export async function measureThroughput(runs: number): Promise<Throughput> {
  const files = { servers: SERVERS, plain: renderBaseline("plain"), equivalent: renderBaseline("equivalent") };
  for (const [name, config] of Object.entries(files)) {
    writeFileSync(`/run/${name}.cfg`, config);
    runTool(["haproxy", "-D", "-f", `/run/${name}.cfg`, "-p", `/run/${name}.pid`]);
  }
  const balancer = new L7Balancer();
  try {
    const target = byFacts(balancer);
    for (const port of SERVER_PORTS) target.reportTask("web", `web.${port}`, port, "running");
    await balancer.start();
    const sides = [
      { port: balancer.http, socket: `${balancer.directory}/run/l7/external/runtime.sock` },
      ...Object.entries(BASELINE_PORTS).map(([name, port]) => ({ port, socket: `/run/${name}.sock` })),
    ];
    const results: ThroughputRun[][] = [];
    for (let run = 0; run < runs; run++) results.push(await measureRun(sides));
    const select = (side: number): ThroughputRun[] => results.flatMap((result) => result[side] ?? []);
    return { dcosNet: select(0), plain: select(1), equivalent: select(2) };
  } finally {
    await balancer.stop();
    for (const name of Object.keys(files)) process.kill(Number(readFileSync(`/run/${name}.pid`, "utf8")));
  }
}

/** Runs one load generator per side, and pauses all but one of them at any time. */
async function measureRun(sides: readonly { port: number; socket: string }[]): Promise<ThroughputRun[]> {
  const loads = sides.map(({ port, socket }) => {
    const command = ["wrk", "-t1", "-c32", "-d1h", "-H", "Host: web.example", `http://127.0.0.1:${port}/`];
    return { socket, wrk: Bun.spawn(command, { stdout: "ignore" }), activeMs: 0 };
  });
  try {
    await Bun.sleep(4 * SLICE_MS);
    for (const { wrk } of loads) wrk.kill("SIGSTOP");
    await Bun.sleep(SLICE_MS);
    const before = await Promise.all(loads.map(({ socket }) => readCounters(socket)));
    const slices = loads.map((load) => async () => {
      const startedAt = performance.now();
      load.wrk.kill("SIGCONT");
      await Bun.sleep(SLICE_MS);
      load.wrk.kill("SIGSTOP");
      load.activeMs += performance.now() - startedAt;
      await Bun.sleep(GAP_MS);
    });
    await measureAlternately(SLICES_PER_RUN, slices);
    const results = loads.map(async ({ socket, activeMs }, side) => {
      const after = await readCounters(socket);
      const requests = after.requests - (before[side]?.requests ?? 0);
      return { rate: (1000 * requests) / activeMs, cpu: (after.cpuNs - (before[side]?.cpuNs ?? 0)) / 1000 / requests };
    });
    return await Promise.all(results);
  } finally {
    for (const { wrk } of loads) wrk.kill("SIGKILL");
  }
}

async function readCounters(path: string): Promise<{ requests: number; cpuNs: number }> {
  const socket = connect(path, () => socket.write("show info; show stat -1 1 -1 typed\n"));
  const reply = await text(socket);
  const cpuNs = readCpuNs(Number(/^Pid: (\d+)/m.exec(reply)?.[1]));
  const successes = [...reply.matchAll(/\.hrsp_2xx\..*:(\d+)$/gm)].map(([, count]) => Number(count));
  return { requests: successes.reduce((total, count) => total + count, 0), cpuNs };
}
