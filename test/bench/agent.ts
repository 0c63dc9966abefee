import { existsSync } from "node:fs";
import { join } from "node:path";
import { EXECUTABLE } from "../support/lab.ts";
import type { Reply, Request, Spec } from "./agent-host.ts";
import { checkPrograms } from "./dns-compare.ts";
import { buildGoProgram, COREDNS, FLANNELD } from "./go-programs.ts";
import { Host } from "./host.ts";
import { type Benchmark, type Measurement, type Sample, summarize } from "./measurement.ts";

/** Long enough to include one full reconciliation of the overlay. */
const RUN: Request = { seconds: 30 };
/** Warm-up time for the JIT to compile the agent's idle code paths. */
const WARM_UP: Request = { seconds: 60 };

type Figure = Exclude<keyof Reply, "delays">;

/**
 * Measures an idle agent's resource usage with 1,000 nodes and 10,000 tasks: first with only the overlay, then with
 * DNS, compared with flanneld and CoreDNS.
 */
export const AGENT: Benchmark = {
  name: "agent",
  runs: 3,
  whyNot,
  async run(runs) {
    const referenceError = checkPrograms("etcd") ?? (await buildGoProgram(FLANNELD)) ?? (await buildGoProgram(COREDNS));
    if (referenceError !== undefined) console.log(`skipping flanneld and CoreDNS: ${referenceError}`);
    const sides: Spec["runs"][] =
      referenceError === undefined ? ["overlay", "names", "reference"] : ["overlay", "names"];
    const [overlay = [], names = [], baselines] = await measure(1000, sides, new Array(runs).fill(RUN));
    const compare = (name: string, unit: string, figure: Figure): Measurement => {
      const line = { name, unit, dcosNet: sampleOf(names, figure) };
      return baselines === undefined
        ? line
        : { ...line, reference: "flanneld and CoreDNS", baseline: sampleOf(baselines, figure) };
    };
    return [
      { name: "Overlay only: RSS", unit: "MB", dcosNet: sampleOf(overlay, "resident"), budget: { max: 80 } },
      { name: "Overlay only: anonymous RSS", unit: "MB", dcosNet: sampleOf(overlay, "own") },
      {
        name: "Overlay only: idle CPU",
        unit: "%",
        dcosNet: sampleOf(overlay, "processor"),
        budget: { max: 0.5 },
      },
      compare("Overlay and DNS: RSS", "MB", "resident"),
      compare("Overlay and DNS: anonymous RSS", "MB", "own"),
      compare("Overlay and DNS: peak RSS", "MB", "peak"),
      compare("Overlay and DNS: idle CPU", "%", "processor"),
      { name: "Overlay and DNS: initial sync", unit: "s", dcosNet: sampleOf(names, "joinSeconds") },
    ];
  },
};

/** Measures a real agent in a cluster of 10,000 nodes, 100,000 tasks and 10,000 virtual IPs. */
export const SCALE: Benchmark = {
  name: "scale",
  runs: 100,
  whyNot,
  async run(changes) {
    const [replies = []] = await measure(10_000, ["vips"], [{ ...RUN, changes }]);
    const delays = replies.flatMap((reply) => reply.delays);
    return [
      { name: "Initial sync", unit: "s", dcosNet: sampleOf(replies, "joinSeconds") },
      { name: "Task update to kernel, median", dcosNet: summarize(delays) },
      { name: `Task update to kernel, worst of ${changes}`, dcosNet: summarize([Math.max(...delays)]) },
      { name: "RSS", unit: "MB", dcosNet: sampleOf(replies, "resident") },
      { name: "Peak RSS", unit: "MB", dcosNet: sampleOf(replies, "peak") },
      { name: "Idle CPU", unit: "%", dcosNet: sampleOf(replies, "processor") },
      { name: "Idle gossip traffic sent", unit: "B/s", dcosNet: sampleOf(replies, "sent") },
    ];
  },
};

function whyNot(): string | undefined {
  if (process.getuid?.() !== 0) return "needs root";
  return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
}

/** Starts the hosts sequentially, measures them concurrently and returns each host's replies. */
async function measure(
  nodes: number,
  sides: readonly Spec["runs"][],
  requests: readonly Request[],
): Promise<Reply[][]> {
  const main = join(import.meta.dir, "agent-host.ts");
  const hosts = sides.map((runs) => new Host<Request, Reply>(main, { nodes, runs } satisfies Spec));
  try {
    for (const host of hosts) await host.send({ seconds: 1 });
    await Promise.all(hosts.map((host) => host.send(WARM_UP)));
    return await Promise.all(hosts.map((host) => Array.fromAsync(requests, (request) => host.send(request))));
  } finally {
    await Promise.all(hosts.map((host) => host.close()));
  }
}

function sampleOf(replies: readonly Reply[], figure: Figure): Sample {
  return summarize(replies.map((reply) => reply[figure]));
}
