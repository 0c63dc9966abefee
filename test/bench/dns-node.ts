import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { labLayout, nodeLayout } from "../../lab/layout.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { releasedExecutable, THIRD_RELEASE } from "../support/released.ts";
import { until } from "../support/wait.ts";
import { type Load, runDnsperf } from "./dns-tools.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";
import { listNodeProcesses, memoryOf } from "./single-agent.ts";

const NAMES = 1000;
const ZONE = "bench.containerip.dcos.thisdcos.directory";
const ADDRESS = "198.51.100.1";
const LOAD: Load = { seconds: 2, sockets: 8, inFlight: 160 };
const MAX_ADDED_MB = 15;
/** Both processes release their start-up memory after 30 s. */
const SETTLE_MS = 45_000;
const KINDS = { existing: "task", missing: "missing" } as const;

interface Node {
  readonly runDir: string;
  readonly tasksDir: string;
  /** The prefix that runs a command on the node. */
  readonly enter: readonly string[];
}

/** Compares a whole node's DNS service with that of the latest release, in which the agent answers queries itself. */
export const DNS_NODE: Benchmark = {
  name: "dns-node",
  runs: 9,
  whyNot() {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
  },
  async run(runs) {
    const labs = { empty: EXECUTABLE, current: EXECUTABLE, released: await releasedExecutable(THIRD_RELEASE) };
    const root = mkdtempSync(join(tmpdir(), "dcos-net-dns-"));
    const enter = ["env", `DCOS_NET_LAB_DIR=${root}`];
    const start = async (name: keyof typeof labs): Promise<Node> => {
      await Bun.$`${enter} ${labs[name]} lab up --nodes 1 --lab ${name}`.quiet();
      const { runDir, tasks: tasksDir } = nodeLayout(labLayout(root, name), "n1");
      return { runDir, tasksDir, enter: [...enter, labs[name], "lab", "exec", "--lab", name, "--node", "1", "--"] };
    };
    try {
      return await measure(await start("empty"), await start("current"), await start("released"), root, runs);
    } finally {
      for (const [name, executable] of Object.entries(labs))
        await Bun.$`${enter} ${executable} lab down --lab ${name}`.quiet().nothrow();
      rmSync(root, { recursive: true, force: true });
    }
  },
};

/** Returns the megabytes of the agent and, if they exist, of the DNS process and its broker. */
function measureMemory({ runDir }: Node): number[] {
  return listNodeProcesses(runDir).map((pid) => memoryOf(pid, "RssAnon") / 1e6);
}

async function measure(
  empty: Node,
  current: Node,
  released: Node,
  directory: string,
  runs: number,
): Promise<Measurement[]> {
  const reference = `release ${THIRD_RELEASE}`;
  await Promise.all([current, released].map(publishTasks));
  await Bun.sleep(SETTLE_MS);
  const [agent = 0, dns = 0, broker = 0] = measureMemory(current);
  const [before = 0] = measureMemory(released);
  const budget = { max: MAX_ADDED_MB };
  const rows: Measurement[] = [
    {
      name: "Anonymous RSS of the DNS process, no tasks",
      unit: "MB",
      dcosNet: summarize(measureMemory(empty).slice(1, 2)),
      budget,
    },
    { name: "Anonymous RSS of the DNS process", unit: "MB", dcosNet: summarize([dns]), budget },
    { name: "Anonymous RSS of the broker", unit: "MB", dcosNet: summarize([broker]) },
    {
      name: "Anonymous RSS with the agent",
      unit: "MB",
      dcosNet: summarize([agent + dns + broker]),
      reference,
      baseline: summarize([before]),
    },
    {
      name: "Anonymous RSS added to the baseline",
      unit: "MB",
      dcosNet: summarize([agent + dns + broker - before]),
      budget,
    },
  ];
  for (const [kind, label] of Object.entries(KINDS)) {
    const queries = join(directory, kind);
    writeFileSync(queries, Array.from({ length: NAMES }, (_, index) => `${label}-${index}.${ZONE} A\n`).join(""));
    const load = ({ runDir, enter }: Node) =>
      runDnsperf(queries, 53, listNodeProcesses(runDir), LOAD, { address: ADDRESS, enter });
    const { dcosNet, baseline } = await paired(
      runs,
      () => load(current),
      () => load(released),
    );
    rows.push({
      name: `CPU time per 1,000 queries for ${kind} names`,
      dcosNet: summarize(dcosNet.map(({ processor }) => processor)),
      reference,
      baseline: summarize(baseline.map(({ processor }) => processor)),
      budget: { ratio: 1 },
    });
  }
  return rows;
}

async function publishTasks({ tasksDir, enter }: Node): Promise<void> {
  const tasks = Array.from({ length: NAMES }, (_, index) => ({
    name: `task-${index}`,
    addresses: [`9.1.${index >> 8}.${index & 255}`],
  }));
  writeFileSync(join(tasksDir, "bench.json"), JSON.stringify({ framework: "bench", tasks }));
  const dig = () => Bun.$`${enter} dig +short @${ADDRESS} task-${NAMES - 1}.${ZONE}`.nothrow().text();
  await until(async () => (await dig()).startsWith("9."), "the names of the tasks");
}
