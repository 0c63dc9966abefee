import { join } from "node:path";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { releasedExecutable } from "../support/released.ts";
import { Host } from "./host.ts";
import type { Reply, Spec } from "./load-host.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { formatNumber } from "./report.ts";

const BASELINE_RELEASE = "6e4488a2";
/** Loads of this many tasks have a budget, and are reported in more detail. */
const MOST_TASKS = 20_000;

const INPUTS: readonly (readonly [way: Spec["way"], counts: readonly number[]])[] = [
  ["tasks in files", [200, 2000, MOST_TASKS]],
  ["tasks in files and a snapshot", [MOST_TASKS]],
  ["tasks from a peer", [MOST_TASKS]],
  ["tasks from a Mesos master", [200, 2000, MOST_TASKS]],
  ["tasks from a Mesos agent", [40, 400, 4000]],
  ["peers in a nodes file", [40, 400, 4000]],
];

/** Compares the agent's startup with an earlier release, at 1, 10 and 100 times a typical input size. */
export const LOAD: Benchmark = {
  name: "load",
  runs: 3,
  whyNot: () => (process.getuid?.() === 0 ? undefined : "needs root"),
  async run(runs) {
    const lines: Measurement[] = [];
    for (const [way, counts] of INPUTS) for (const count of counts) lines.push(...(await compare(way, count, runs)));
    return lines;
  },
};

async function compare(way: Spec["way"], count: number, runs: number): Promise<Measurement[]> {
  const released = await releasedExecutable(BASELINE_RELEASE);
  const [own, baseline]: [Reply[], Reply[]] = [[], []];
  while (own.length < runs) {
    own.push(await measure({ way, count, executable: EXECUTABLE }));
    baseline.push(await measure({ way, count, executable: released }));
  }
  const toLine = (name: string, read: (reply: Reply) => number) => ({
    name: `${formatNumber(count)} ${way}: ${name}`,
    reference: `release ${BASELINE_RELEASE}`,
    dcosNet: summarize(own.map(read)),
    baseline: summarize(baseline.map(read)),
  });
  const time = toLine("startup time", ({ elapsed }) => elapsed);
  const memory = { ...toLine("peak RSS", ({ peak }) => peak / 1e6), unit: "MB" };
  if (count < MOST_TASKS) return [time, memory];
  return [
    { ...time, budget: { ratio: 0.4 } },
    toLine("time until every virtual IP has a name", ({ named }) => named),
    toLine("CPU time", ({ processor }) => processor),
    memory,
  ];
}

async function measure(spec: Spec): Promise<Reply> {
  const host = new Host<null, Reply>(join(import.meta.dir, "load-host.ts"), spec);
  try {
    return await host.send(null);
  } finally {
    await host.close();
  }
}
