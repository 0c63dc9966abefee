import { join } from "node:path";
import { Host } from "./host.ts";
import { type Benchmark, type Compared, type Measurement, type Sample, summarize } from "./measurement.ts";
import { memoryGroupUnavailable } from "./memory-group.ts";
import { paired } from "./paired.ts";
import type { Reply, Request } from "./vip-nft-host.ts";

/** Divides the run count for slow measurements: a stream takes two seconds, and a sync almost one. */
const FEWER = 4;

/**
 * Measures the nftables data plane with 10,000 virtual IPs. Compares traffic with a direct connection and a handwritten
 * DNAT rule, and the initial sync with `nft -f`. Also measures updates and memory.
 */
export const VIP_NFT: Benchmark = {
  name: "vip-nft",
  runs: 20,
  whyNot: () => {
    if (process.getuid?.() !== 0) return "needs root";
    const missing = ["nft", "iperf3", "taskset", "chrt"].filter((program) => Bun.which(program) === null);
    return missing.length === 0 ? undefined : `not installed: ${missing.join(", ")}`;
  },
  run: measure,
};

async function measure(runs: number): Promise<Measurement[]> {
  const host = new Host<Request, Reply>(join(import.meta.dir, "vip-nft-host.ts"), {});
  const both = async (count: number, dcosNet: Request, baseline: Request) => {
    const times = await paired(
      count,
      async () => (await host.send(dcosNet)).value,
      async () => (await host.send(baseline)).value,
    );
    return { dcosNet: summarize(times.dcosNet), baseline: summarize(times.baseline) };
  };
  try {
    return [
      ...(await measureLatency(runs, both)),
      ...(await streams(Math.ceil(runs / FEWER), both)),
      ...(await syncs(Math.ceil(runs / FEWER), both)),
      ...(await changes(runs, both)),
      await ownMemory(host),
      ...(await kernelMemory(host)),
    ];
  } finally {
    await host.send({ do: "close" });
    await host.close();
  }
}

type Both = (runs: number, dcosNet: Request, baseline: Request) => Promise<Pick<Compared, "dcosNet" | "baseline">>;

async function measureLatency(runs: number, both: Both): Promise<Measurement[]> {
  const references = [
    { nodeKind: "direct", reference: "direct connection", ratio: 1.5 },
    { nodeKind: "rule", reference: "DNAT rule", ratio: 1.1 },
  ] as const;
  const measurements: Measurement[] = [];
  for (const what of ["connects", "requests"] as const) {
    for (const { nodeKind, reference, ratio } of references) {
      const times = await both(
        runs,
        { do: "runClient", what, nodeKind: "dcosNet" },
        { do: "runClient", what, nodeKind },
      );
      const name = `nftables: ${what.slice(0, -1)} latency vs. ${reference}`;
      measurements.push({ name, unit: "µs", reference, ...times, budget: { ratio } });
    }
  }
  return measurements;
}

async function streams(runs: number, both: Both): Promise<Measurement[]> {
  const references = [
    { nodeKind: "direct", reference: "direct connection", minRatio: 0.8 },
    { nodeKind: "rule", reference: "DNAT rule", minRatio: 0.9 },
  ] as const;
  const measurements: Measurement[] = [];
  for (const { nodeKind, reference, minRatio } of references) {
    const rates = await both(runs, { do: "stream", nodeKind: "dcosNet" }, { do: "stream", nodeKind });
    const name = `nftables: throughput vs. ${reference}`;
    measurements.push({ name, unit: "Gbit/s", reference, ...rates, budget: { minRatio } });
  }
  return measurements;
}

async function syncs(runs: number, both: Both): Promise<Measurement[]> {
  const references = [
    { by: "same", reference: "full table", ratio: 1.2 },
    { by: "minimal", reference: "minimal table", ratio: 2 },
  ] as const;
  const measurements: Measurement[] = [];
  for (const { by, reference, ratio } of references) {
    const times = await both(runs, { do: "sync", by: "dcosNet" }, { do: "sync", by });
    measurements.push({ name: `nftables: initial sync vs. ${reference}`, reference, ...times, budget: { ratio } });
  }
  return measurements;
}

async function changes(runs: number, both: Both): Promise<Measurement[]> {
  const measurements: Measurement[] = [];
  for (const what of ["weight", "backend"] as const) {
    const change = (services: "few" | "many"): Request => ({ do: "change", what, services });
    const times = await both(runs, change("many"), change("few"));
    const name = `nftables: ${what} update, 10,000 vs. 10 VIPs`;
    measurements.push({ name, unit: "µs", reference: "among 10 VIPs", ...times, budget: { ratio: 1.2 } });
  }
  return measurements;
}

async function ownMemory(host: Host<Request, Reply>): Promise<Measurement> {
  const dcosNet = await sampleRepeatedly(host, { do: "memory" });
  return { name: "nftables: heap memory, 10,000 VIPs × 3", unit: "MB", dcosNet, budget: { max: 30 } };
}

/** Returns no rows if the cgroup memory controller is unavailable. */
async function kernelMemory(host: Host<Request, Reply>): Promise<Measurement[]> {
  if (memoryGroupUnavailable() !== undefined) return [];
  const dcosNet = await sampleRepeatedly(host, { do: "kernel memory" });
  return [{ name: "nftables: kernel memory, 10,000 VIPs × 3", unit: "MB", dcosNet, budget: { max: 64 } }];
}

async function sampleRepeatedly(host: Host<Request, Reply>, request: Request): Promise<Sample> {
  const taken: number[] = [];
  for (let time = 0; time < 3; time++) taken.push((await host.send(request)).value);
  return summarize(taken);
}
