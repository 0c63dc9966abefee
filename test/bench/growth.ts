import { join } from "node:path";
import type { Reply, Spec } from "./growth-host.ts";
import { Host } from "./host.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";

const USUAL: readonly Spec[] = [
  { way: "tasks in files", count: 200 },
  { way: "tasks from a Mesos master", count: 200 },
  { way: "tasks from a Mesos agent", count: 40 },
  { way: "peers in a nodes file", count: 40 },
];

/** Measures agent startup time and memory at 1, 10 and 100 times a typical input size. */
export const GROWTH: Benchmark = {
  name: "growth",
  runs: 3,
  whyNot: () => (process.getuid?.() === 0 ? undefined : "needs root"),
  async run(runs) {
    const lines: Measurement[] = [];
    for (const spec of USUAL.flatMap(({ way, count }) =>
      [1, 10, 100].map((times) => ({ way, count: count * times })),
    )) {
      const replies: Reply[] = [];
      while (replies.length < runs) replies.push(await measure(spec));
      const input = `${spec.count.toLocaleString("en")} ${spec.way}`;
      lines.push(
        { name: `${input}: startup time`, dcosNet: summarize(replies.map(({ elapsed }) => elapsed)) },
        { name: `${input}: peak RSS`, unit: "MB", dcosNet: summarize(replies.map(({ peak }) => peak / 1e6)) },
      );
    }
    return lines;
  },
};

async function measure(spec: Spec): Promise<Reply> {
  const host = new Host<null, Reply>(join(import.meta.dir, "growth-host.ts"), spec);
  try {
    return await host.send(null);
  } finally {
    await host.close();
  }
}
