import { existsSync } from "node:fs";
import { join } from "node:path";
import { EXECUTABLE } from "../support/lab.ts";
import type { Reply, Request, Spec } from "./agent-host.ts";
import { missingOf } from "./dns-beside.ts";
import { buildGoProgram, COREDNS, FLANNELD } from "./go-programs.ts";
import { Host } from "./host.ts";
import { type Benchmark, type Measurement, type Sample, summarise } from "./measurement.ts";

/** One run has one comparison of the whole overlay with the kernel in it. */
const RUN: Request = { seconds: 30 };
/** Until the runtime has compiled what an idle agent does. */
const REST: Request = { seconds: 60 };

type Figure = Exclude<keyof Reply, "delays">;

/** What a real agent takes among 1,000 nodes with 10,000 tasks while nothing happens: with the overlay alone, and with
 *  names beside flanneld and CoreDNS. */
export const AGENT: Benchmark = {
  name: "agent",
  runs: 3,
  whyNot,
  async run(runs) {
    const noRivals = missingOf("etcd") ?? (await buildGoProgram(FLANNELD)) ?? (await buildGoProgram(COREDNS));
    if (noRivals !== undefined) console.log(`flanneld and CoreDNS aren't measured: ${noRivals}`);
    const sides: Spec["runs"][] = noRivals === undefined ? ["overlay", "names", "rivals"] : ["overlay", "names"];
    const [overlay = [], names = [], rivals] = await measure(1000, sides, new Array(runs).fill(RUN));
    const beside = (name: string, unit: string, figure: Figure): Measurement => {
      const line = { name, unit, ours: sampleOf(names, figure) };
      return rivals === undefined
        ? line
        : { ...line, reference: "flanneld and CoreDNS", theirs: sampleOf(rivals, figure) };
    };
    return [
      { name: "overlay alone: resident", unit: "MB", ours: sampleOf(overlay, "resident"), budget: { most: 80 } },
      { name: "the same without pages of files", unit: "MB", ours: sampleOf(overlay, "own") },
      {
        name: "overlay alone: idle, of a core",
        unit: "%",
        ours: sampleOf(overlay, "processor"),
        budget: { most: 0.5 },
      },
      beside("with names: resident", "MB", "resident"),
      beside("the same without pages of files", "MB", "own"),
      beside("the same at most, since the start", "MB", "peak"),
      beside("with names: idle, of a core", "%", "processor"),
      { name: "with names: first start until all is there", unit: "s", ours: sampleOf(names, "joinSeconds") },
    ];
  },
};

/** A real agent among 10,000 nodes with 100,000 tasks and 10,000 virtual IPs. */
export const SCALE: Benchmark = {
  name: "scale",
  runs: 100,
  whyNot,
  async run(changes) {
    const [replies = []] = await measure(10_000, ["vips"], [{ ...RUN, changes }]);
    const delays = replies.flatMap((reply) => reply.delays);
    return [
      { name: "first start until all is there", unit: "s", ours: sampleOf(replies, "joinSeconds") },
      { name: "a changed task, from its datagram to the kernel", ours: summarise(delays) },
      { name: `the same, worst of ${changes}`, ours: summarise([Math.max(...delays)]) },
      { name: "resident", unit: "MB", ours: sampleOf(replies, "resident") },
      { name: "the same at most, since the start", unit: "MB", ours: sampleOf(replies, "peak") },
      { name: "idle, of a core", unit: "%", ours: sampleOf(replies, "processor") },
      { name: "idle, gossip sent", unit: "B/s", ours: sampleOf(replies, "sent") },
    ];
  },
};

function whyNot(): string | undefined {
  if (process.getuid?.() !== 0) return "needs root";
  return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing: make build";
}

/** The replies of each side. They start one after the other, and are idle together. */
async function measure(
  nodes: number,
  sides: readonly Spec["runs"][],
  requests: readonly Request[],
): Promise<Reply[][]> {
  const main = join(import.meta.dir, "agent-host.ts");
  const hosts = sides.map((runs) => new Host<Request, Reply>(main, { nodes, runs } satisfies Spec));
  try {
    for (const host of hosts) await host.ask({ seconds: 1 });
    await Promise.all(hosts.map((host) => host.ask(REST)));
    return await Promise.all(hosts.map((host) => Array.fromAsync(requests, (request) => host.ask(request))));
  } finally {
    await Promise.all(hosts.map((host) => host.close()));
  }
}

function sampleOf(replies: readonly Reply[], figure: Figure): Sample {
  return summarise(replies.map((reply) => reply[figure]));
}
