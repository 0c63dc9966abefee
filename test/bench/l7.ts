import { existsSync } from "node:fs";
import { join } from "node:path";
import { Host } from "./host.ts";
import type { Reply, Request, Spec } from "./l7-host.ts";
import type { Throughput, ThroughputRun } from "./l7-throughput.ts";
import { type Benchmark, type Measurement, type Sample, summarize } from "./measurement.ts";
import { formatNumber } from "./report.ts";

const { MARATHON_LB } = process.env;
const REPLACED = 100;
/** Fewer replacements for marathon-lb, which takes about a second for each. */
const MARATHON_LB_REPLACED = 20;
const FEW = 20;
const MANY = 2000;
const TASKS = 10;
const CHANGES = 30;

/**
 * Measures the layer 7 load balancer during a rolling deployment. To compare with marathon-lb, set `MARATHON_LB` to its
 * directory and install python3-pycurl, python3-jwt, python3-requests, python3-dateutil and python3-cryptography.
 */
export const L7: Benchmark = {
  name: "l7",
  runs: 1,
  whyNot: () => {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync("/usr/sbin/haproxy") ? undefined : "HAProxy is not installed";
  },
  run: async () => {
    if (MARATHON_LB === undefined) console.log("skipping marathon-lb: MARATHON_LB is not set");
    const spec: Spec = { ...(MARATHON_LB !== undefined && { marathonLb: MARATHON_LB }) };
    const dcosNet = await runInHost(spec, { what: "deploys", side: "dcosNet", replaced: REPLACED });
    const baseline =
      MARATHON_LB === undefined
        ? undefined
        : await runInHost(spec, { what: "deploys", side: "marathon-lb", replaced: MARATHON_LB_REPLACED });
    const few = await runInHost(spec, { what: "change", apps: FEW, tasks: TASKS, changes: CHANGES });
    const many = await runInHost(spec, { what: "change", apps: MANY, tasks: TASKS, changes: CHANGES });
    return [
      buildRow("Task start to first request, p99", of(dcosNet, 0.99), baseline && of(baseline, 0.99), { max: 100 }),
      buildRow("Task start to first request, p50", of(dcosNet, 0.5), baseline && of(baseline, 0.5)),
      buildRow("Failures per 10,000 requests", failed(dcosNet), baseline && failed(baseline), undefined, "requests"),
      buildRow(
        "HAProxy worker processes after the deployment",
        one(dcosNet.workers),
        baseline && one(baseline.workers),
        { max: 1 },
        "running",
      ),
      {
        name: `Update delay, ${formatNumber(MANY)} apps × ${TASKS} tasks, p50`,
        reference: `${FEW} apps`,
        budget: { ratio: 1.5 },
        dcosNet: of(many, 0.5),
        baseline: of(few, 0.5),
      },
    ];
  },
};

/** Compares the generated configuration's throughput with hand-written configurations. */
export const L7_THROUGHPUT: Benchmark = {
  name: "l7-throughput",
  runs: 9,
  whyNot: () => L7.whyNot() ?? (Bun.which("wrk") === null ? "wrk is not installed" : undefined),
  run: async (runs) => {
    const { throughput } = await runInHost({}, { what: "throughput", runs });
    const sample = (side: keyof Throughput, field: keyof ThroughputRun): Sample =>
      summarize(throughput?.[side].map((run) => run[field]) ?? []);
    return (["plain", "equivalent"] as const).flatMap((side): Measurement[] => [
      {
        name: `Request throughput vs. ${side} configuration`,
        unit: "/s",
        reference: `${side} HAProxy`,
        budget: { minRatio: 0.98 },
        dcosNet: sample("dcosNet", "rate"),
        baseline: sample(side, "rate"),
      },
      {
        name: `CPU time per request vs. ${side} configuration`,
        unit: "µs",
        reference: `${side} HAProxy`,
        dcosNet: sample("dcosNet", "cpu"),
        baseline: sample(side, "cpu"),
      },
    ]);
  },
};

/** Runs a request in new namespaces, so that no state carries over between measurements. */
async function runInHost(spec: Spec, request: Request): Promise<Reply> {
  const host = new Host<Request, Reply>(join(import.meta.dir, "l7-host.ts"), spec);
  try {
    return await host.send(request);
  } finally {
    await host.close();
  }
}

function of({ delays }: Reply, share: number): Sample {
  const sorted = delays.toSorted((a, b) => a - b);
  return one(sorted[Math.ceil(share * sorted.length) - 1] ?? Number.NaN);
}

function failed({ failures, requests }: Reply): Sample {
  return one((10_000 * failures) / requests);
}

function one(value: number): Sample {
  return summarize([value]);
}

function buildRow(
  name: string,
  dcosNet: Sample,
  baseline: Sample | undefined,
  budget?: { readonly max: number },
  unit?: string,
): Measurement {
  const common = { name, dcosNet, ...(budget && { budget }), ...(unit && { unit }) };
  return baseline === undefined ? common : { ...common, reference: "marathon-lb", baseline };
}
