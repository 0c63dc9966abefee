import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { Host } from "./host.ts";
import { type Benchmark, type Measurement, type Sample, summarize } from "./measurement.ts";
import { formatNumber } from "./report.ts";
import type { Reply, Request, Spec } from "./vip-event-host.ts";

const EXECUTABLE = resolve(import.meta.dir, "../../dist/dcos-net");
const FEW = 10;
const MANY = 10_000;
const CHANGES = 100;
const MEGABYTE = 1e6;

/**
 * Measures the delay from a task file change to the kernel, including the 30 ms debounce, and the agent's memory. Runs
 * with few and with many virtual IPs, each with three backends. All features have their default settings.
 */
export const VIP_EVENT: Benchmark = {
  name: "vip-event",
  runs: 3,
  whyNot: () => {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
  },
  run: async (runs) => {
    const [few, many] = [await measure(FEW, runs), await measure(MANY, runs)];
    const event = (vips: number) => `Task file to kernel, ${formatNumber(vips)} VIPs`;
    const late = (vips: number, dcosNet: Sample): Measurement => {
      return { name: `${event(vips)}, p99`, dcosNet, budget: { max: 100 } };
    };
    return [
      late(FEW, few.late),
      late(MANY, many.late),
      {
        name: `${event(MANY)}, p50`,
        reference: `${FEW} VIPs`,
        budget: { ratio: 1.2 },
        dcosNet: many.middle,
        baseline: few.middle,
      },
      { name: `Agent RSS, ${formatNumber(MANY)} VIPs × 3`, unit: "MB", dcosNet: many.resident },
      { name: "Agent peak RSS", unit: "MB", dcosNet: many.peak },
    ];
  },
};

interface Measures {
  readonly middle: Sample;
  readonly late: Sample;
  readonly resident: Sample;
  readonly peak: Sample;
}

async function measure(vips: number, runs: number): Promise<Measures> {
  const spec: Spec = { executable: EXECUTABLE, vips };
  const host = new Host<Request, Reply>(join(import.meta.dir, "vip-event-host.ts"), spec);
  try {
    const replies: Reply[] = [];
    while (replies.length < runs) replies.push(await host.send({ changes: CHANGES }));
    const share = (part: number) =>
      summarize(
        replies.map(({ delays }) => {
          const sorted = delays.toSorted((a, b) => a - b);
          return sorted[Math.ceil(part * sorted.length) - 1] ?? Number.NaN;
        }),
      );
    const resident = summarize(replies.map((reply) => reply.resident / MEGABYTE));
    const peak = summarize(replies.map((reply) => reply.peak / MEGABYTE));
    return { middle: share(0.5), late: share(0.99), resident, peak };
  } finally {
    await host.close();
  }
}
