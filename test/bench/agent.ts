import { existsSync } from "node:fs";
import { join } from "node:path";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { releasedExecutable, SECOND_RELEASE } from "../support/released.ts";
import type { Reply, Request, Spec } from "./agent-host.ts";
import { checkPrograms } from "./dns-compare.ts";
import { buildGoProgram, COREDNS, FLANNELD } from "./go-programs.ts";
import { Host } from "./host.ts";
import { type Benchmark, type Measurement, type Sample, summarize } from "./measurement.ts";

/** Long enough to include one full reconciliation of the overlay. */
const RUN: Request = { seconds: 30 };
/** Covers the work that follows a join, such as the release of memory. */
const WARM_UP: Request = { seconds: 60 };
const SCALE_ROUNDS = 3;
const SCALE_NODES = 10_000;
const SMALLER_SIZES = [1000, 3000];
const MAX_FETCHES_PER_LOG = 1.5;
/** The sync counts as linear while its CPU time per node stays within this multiple of the smallest cluster's. */
const MAX_COST_RATIO = 1.25;
const NEW_TASKS = 52_000;
const RELEASE = `release ${SECOND_RELEASE}`;

type Figure = Exclude<keyof Reply, "delays">;
type Side = Omit<Spec, "nodes">;

/**
 * Measures an idle agent's resource usage with 1,000 nodes and 10,000 tasks: with only the overlay, with DNS compared
 * with flanneld and CoreDNS, and with all default features compared with the latest release.
 */
export const AGENT: Benchmark = {
  name: "agent",
  runs: 3,
  whyNot,
  async run(runs) {
    const referenceError = checkPrograms("etcd") ?? (await buildGoProgram(FLANNELD)) ?? (await buildGoProgram(COREDNS));
    if (referenceError !== undefined) console.log(`skipping flanneld and CoreDNS: ${referenceError}`);
    const sides: Side[] = [
      { runs: "overlay" },
      { runs: "names" },
      { runs: "vips" },
      { runs: "vips", executable: await releasedExecutable(SECOND_RELEASE) },
    ];
    if (referenceError === undefined) sides.push({ runs: "reference" });
    const replies = await measure(1000, sides, new Array(runs).fill(RUN));
    const [overlay = [], names = [], all = [], released = [], baselines] = replies;
    const compare = comparing("Overlay and DNS: ", names, "flanneld and CoreDNS", baselines);
    const compareReleases = comparing(`All features vs. ${SECOND_RELEASE}: `, all, RELEASE, released);
    return [
      { name: "Overlay only: RSS", unit: "MB", dcosNet: sampleOf(overlay, "resident"), budget: { max: 80 } },
      { name: "Overlay only: anonymous RSS", unit: "MB", dcosNet: sampleOf(overlay, "own") },
      {
        name: "Overlay only: idle CPU",
        unit: "%",
        dcosNet: sampleOf(overlay, "processor"),
        budget: { max: 0.5 },
      },
      compare("RSS", "MB", "resident"),
      compare("anonymous RSS", "MB", "own"),
      compare("peak RSS", "MB", "peak"),
      compare("idle CPU", "%", "processor"),
      { name: "Overlay and DNS: initial sync", unit: "s", dcosNet: sampleOf(names, "joinSeconds") },
      compareReleases("RSS", "MB", "resident"),
      { ...compareReleases("idle CPU", "%", "processor"), budget: { max: 0.7 } },
      compareReleases("initial sync", "s", "joinSeconds"),
    ];
  },
};

/** Measures a real agent in a cluster of 10,000 nodes, 100,000 tasks and 10,000 virtual IPs. */
export const SCALE: Benchmark = {
  name: "scale",
  runs: 100,
  whyNot,
  async run(changes) {
    const runAgent = async () =>
      (await measure(SCALE_NODES, [{ runs: "vips" }], new Array(SCALE_ROUNDS).fill({ ...RUN, changes }))).flat();
    const joins = new Map<number, readonly Reply[]>();
    for (const nodes of SMALLER_SIZES) joins.set(nodes, [await measureOnce(nodes, { seconds: 1 })]);
    const load = await measureOnce(10, { seconds: 5, newTasks: NEW_TASKS });
    // Two agents of this size would stall each other.
    const [replies, control] = [await runAgent(), await runAgent()];
    const row = (name: string, unit: string, figure: Figure) => ({
      name,
      unit,
      dcosNet: sampleOf(replies, figure),
    });
    const delays = replies.flatMap((reply) => reply.delays);
    return [
      row("Initial sync", "s", "joinSeconds"),
      ...describeJoins(joins.set(SCALE_NODES, [...replies.slice(0, 1), ...control.slice(0, 1)])),
      {
        name: `${NEW_TASKS.toLocaleString("en")} new tasks to DNS, 10 nodes`,
        unit: "s",
        dcosNet: sampleOf([load], "loadSeconds"),
      },
      { name: "Task update to kernel, median", dcosNet: summarize(delays) },
      {
        name: `Task update to kernel, worst of ${changes}`,
        dcosNet: summarize(replies.map((reply) => Math.max(...reply.delays))),
      },
      { ...row("Longest stall", "ms", "stall"), budget: { max: 100 } },
      comparing("Control: ", control, "the same build", replies)("longest stall vs. the same build", "ms", "stall"),
      row("RSS", "MB", "resident"),
      row("Peak RSS", "MB", "peak"),
      row("Idle CPU", "%", "processor"),
      row("Idle gossip traffic sent", "B/s", "sent"),
    ];
  },
};

/** Returns the rows of the initial sync for each cluster size. The first size is the baseline. */
function describeJoins(joins: ReadonlyMap<number, readonly Reply[]>): Measurement[] {
  const perNode = (nodes: number, figure: Figure): Sample =>
    summarize((joins.get(nodes) ?? []).map((reply) => (1000 * reply[figure]) / nodes));
  const describe = (nodes: number): string => `${nodes.toLocaleString("en")} nodes`;
  const [smallest = 0] = joins.keys();
  const linear = {
    reference: describe(smallest),
    baseline: perNode(smallest, "joinCpuSeconds"),
    budget: { ratio: MAX_COST_RATIO },
  };
  return [...joins].flatMap(([nodes, replies]): Measurement[] => {
    const prefix = `Joining ${describe(nodes)}`;
    const cpu = { name: `${prefix}: CPU time per node`, dcosNet: perNode(nodes, "joinCpuSeconds") };
    return [
      {
        name: `${prefix}: fetches per log`,
        unit: "×",
        dcosNet: sampleOf(replies, "fetchesPerLog"),
        budget: { max: MAX_FETCHES_PER_LOG },
      },
      { name: `${prefix}: time per node`, dcosNet: perNode(nodes, "joinSeconds") },
      nodes === smallest ? cpu : { ...cpu, ...linear },
    ];
  });
}

function whyNot(): string | undefined {
  if (process.getuid?.() !== 0) return "needs root";
  return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
}

function startHost(spec: Spec): Host<Request, Reply> {
  return new Host(join(import.meta.dir, "agent-host.ts"), spec);
}

/** Joins a cluster, and runs one request without a warm-up. */
async function measureOnce(nodes: number, request: Request): Promise<Reply> {
  const host = startHost({ nodes, runs: "vips" });
  try {
    return await host.send(request);
  } finally {
    await host.close();
  }
}

/** Starts the hosts sequentially, measures them concurrently and returns each host's replies. */
async function measure(nodes: number, sides: readonly Side[], requests: readonly Request[]): Promise<Reply[][]> {
  const hosts = sides.map((side) => startHost({ nodes, ...side }));
  try {
    for (const host of hosts) await host.send({ seconds: 1 });
    await Promise.all(hosts.map((host) => host.send(WARM_UP)));
    return await Promise.all(hosts.map((host) => Array.fromAsync(requests, (request) => host.send(request))));
  } finally {
    await Promise.all(hosts.map((host) => host.close()));
  }
}

/** Returns a function that builds the measurement of one figure. */
function comparing(
  prefix: string,
  replies: readonly Reply[],
  reference: string,
  baselines: readonly Reply[] | undefined,
) {
  return (name: string, unit: string, figure: Figure): Measurement => {
    const line = { name: `${prefix}${name}`, unit, dcosNet: sampleOf(replies, figure) };
    return baselines === undefined ? line : { ...line, reference, baseline: sampleOf(baselines, figure) };
  };
}

function sampleOf(replies: readonly Reply[], figure: Figure): Sample {
  return summarize(replies.map((reply) => reply[figure]));
}
