import { readdirSync } from "node:fs";
import { parseArgs } from "node:util";
import {
  declareTask,
  startBackend,
  startLoad,
  VIP_SUFFIX,
  type VipContainer,
  waitForBackends,
} from "../support/l4lb/vip-lab.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { median } from "./measurement.ts";
import { listNodeProcesses, memoryOf } from "./single-agent.ts";

// A soak test. Containers start and stop while clients use a virtual IP, DNS and the API. With --kill, one agent is
// killed every minute. Prints the anonymous RSS of each process on hosts 1 and 2, which are never killed. Exits with
// status 1 if a request is lost, if a process still grows at the end, or if a run without --kill has a finding.

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "5" },
    minutes: { type: "string", default: process.env["SOAK_MINUTES"] ?? "120" },
    kill: { type: "boolean", default: false },
  },
});
const [nodes, minutes] = [Number(values.nodes), Number(values.minutes)];
const LOAD = {
  tcp: { address: "11.9.0.1", port: 80 },
  udp: { address: "11.9.0.1", port: 53, localPort: 5300 },
  everyMs: 50,
  timeoutMs: 3000,
};
const PAUSE_MS = 1500;
/** In the order of {@link listNodeProcesses}. */
const PROCESSES = ["agent", "DNS process", "DNS broker"];
/** The permitted growth from the third quarter of the run to the fourth. */
const MAX_GROWTH = 1.03;

const lab = new ClusterLab();
const findings = new Set<string>();
const memory = new Map<string, number[]>();
const pids = new Map<string, Set<number>>();
let containers = 0;

/** Runs a short-lived container with its own name, virtual IP and host port. */
async function churn(): Promise<void> {
  const name = `brief${++containers}`;
  const runOptions = ["--node", String(1 + (containers % nodes)), "--name", name, "--publish", "8081:80"];
  await lab.labs.ok("lab", "run", ...runOptions, "--vip", `${name}:80`, "--", "dcos-net", "lab", "serve");
  await Bun.sleep(PAUSE_MS);
  const api = "curl -sf 127.0.0.1:62080/metrics 127.0.0.1:62080/v1/vips";
  await lab.onHost(2, "sh", "-ec", `${api}; dig @198.51.100.1 ${name}.${VIP_SUFFIX}`);
  for (const host of lab.hosts) {
    for (const { object, cause } of lab.agentStatus(host).findings ?? []) findings.add(`${object}: ${cause}`);
  }
  await lab.labs.ok("lab", "stop", "--name", name);
}

/** Records the memory of a host's processes, and returns a line of the report. */
function sampleUsage(host: number): string {
  const usages = listNodeProcesses(lab.path(host, "run")).map((pid, index) => {
    const name = `n${host} ${PROCESSES[index]}`;
    const megabytes = memoryOf(pid, "RssAnon") / 2 ** 20;
    memory.getOrInsert(name, []).push(megabytes);
    pids.getOrInsert(name, new Set()).add(pid);
    return `${name} ${megabytes.toFixed(1)} MiB, ${readdirSync(`/proc/${pid}/fd`).length} descriptors`;
  });
  return usages.join("; ");
}

/** Prints a process's median memory in each quarter of the run. Returns false if the process grew or was replaced. */
function reportPlateau(name: string, samples: readonly number[]): boolean {
  const quarters = [0, 1, 2, 3].map((index) =>
    median(samples.slice(Math.floor((index * samples.length) / 4), Math.ceil(((index + 1) * samples.length) / 4))),
  );
  const [third = 0, fourth = 0] = quarters.slice(2);
  const restarts = (pids.get(name)?.size ?? 1) - 1;
  console.log(`${name}: ${quarters.map((each) => each.toFixed(1)).join(", ")} MiB by quarter, ${restarts} restarts`);
  return restarts === 0 && fourth <= third * MAX_GROWTH;
}

try {
  await lab.upAndAgree(nodes);
  const backends: VipContainer[] = [];
  for (const host of lab.hosts) backends.push(await startBackend(lab, `web${host}`, host));
  for (const backend of backends) declareTask(lab, backend, { vips: { tcp: ["11.9.0.1:80"], udp: ["11.9.0.1:53"] } });
  const weights = Object.fromEntries(backends.map(({ address }) => [address, 1]));
  for (const host of lab.hosts) await waitForBackends(lab, host, "udp 11.9.0.1:53", weights);
  const clients = [lab.host(2), (await startBackend(lab, "client", nodes)).kernel];
  const loads = clients.map((kernel) => startLoad(lab, kernel, LOAD));
  const start = performance.now();
  for (let minute = 1; minute <= minutes; minute++) {
    if (values.kill) await lab.restart(3 + (minute % (nodes - 2)), {}, "SIGKILL");
    while (performance.now() - start < minute * 60_000) await churn();
    console.log(`minute ${minute}, ${containers} containers: ${sampleUsage(1)}; ${sampleUsage(2)}`);
  }
  const reports = await Promise.all(loads.map((load) => load.end()));
  const requests = reports.flatMap(({ connects, datagrams }) => [...connects, ...datagrams]);
  const lost = requests.filter(({ server }) => server === undefined);
  console.log(`${lost.length} of ${requests.length} requests lost, ${findings.size} findings`);
  for (const each of lost.slice(0, 20)) console.log(`  ${new Date(each.at).toISOString()} ${JSON.stringify(each)}`);
  for (const finding of findings) console.log(`  ${finding}`);
  const growing = [...memory].filter(([name, samples]) => !reportPlateau(name, samples));
  if (lost.length > 0 || growing.length > 0 || (!values.kill && findings.size > 0)) process.exitCode = 1;
} finally {
  await lab.close();
}
