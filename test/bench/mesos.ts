import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { Host } from "./host.ts";
import { type Benchmark, type Measurement, p99, type Sample, summarize } from "./measurement.ts";
import type { Reply, Request, Spec } from "./mesos-host.ts";

const EXECUTABLE = resolve(import.meta.dir, "../../dist/dcos-net");
const CHANGES = 100;
const TASKS = 100;
const MANY_TASKS = 20_000;
const BUDGET = { max: 100 };

/** Measures how quickly a node applies Mesos task changes, for each combination of task sources. */
export const MESOS: Benchmark = {
  name: "mesos",
  runs: 3,
  whyNot: () => {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
  },
  run: async (runs) => {
    const all: Measurement[] = [];
    for (const taskSource of ["both", "agent", "master"] as const)
      all.push(...(await measure(taskSource, TASKS, runs)));
    return [...all, ...(await measure("both", MANY_TASKS, runs))];
  },
};

async function measure(taskSource: Spec["taskSource"], tasks: number, runs: number): Promise<Measurement[]> {
  const spec: Spec = { executable: EXECUTABLE, tasks, taskSource };
  const host = new Host<Request, Reply>(join(import.meta.dir, "mesos-host.ts"), spec);
  const among = tasks === TASKS ? "" : `, ${tasks.toLocaleString("en-US")} tasks`;
  const source = `${taskSource === "both" ? "mesos_agent and mesos_master" : `mesos_${taskSource}`}${among}`;
  try {
    const replies: Reply[] = [];
    while (replies.length < runs) replies.push(await host.send({ changes: CHANGES }));
    const late = (key: keyof Reply): Sample => summarize(replies.map((reply) => p99(reply[key])));
    return [
      { name: `${source}: DNS record added, p99`, dcosNet: late("named"), budget: BUDGET },
      { name: `${source}: VIP programmed, p99`, dcosNet: late("balanced"), budget: BUDGET },
      { name: `${source}: DNS record removed, p99`, dcosNet: late("gone"), budget: BUDGET },
      { name: `${source}: backend removed, p99`, dcosNet: late("unbalanced"), budget: BUDGET },
    ];
  } finally {
    await host.close();
  }
}
