import { measureWorkRate, runOnOneCore } from "./cpu-time.ts";
import { checkPrograms } from "./dns-compare.ts";
import { LOADS, measureRate } from "./iperf.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";
import { CONNECTIONS, DATAGRAMS, type Load, REQUESTS, STREAM, type Traffic } from "./tunnel-loads.ts";
import { type PathName, type TunnelPath, TunnelPaths } from "./tunnel-paths.ts";

// Measures the data path between containers on two hosts, with masquerading, DNS and virtual IPs enabled. Except with
// iperf3, the paths take turns in short slices, and the client and the server share a core. The results are work per
// CPU-second, and are stable even on a busy machine.

type Paths = Record<PathName, TunnelPath>;
type Samples = Partial<Record<PathName, readonly number[]>>;
/** A path, its baseline, and the minimum ratio between them. */
type Row = readonly [path: PathName, baseline: PathName, minRatio?: number | undefined];

const SLICE_SECONDS = 0.02;

const LABELS: Readonly<Record<PathName, string>> = {
  cache: "default",
  vip: "virtual IP",
  off: "flow_cache off",
  uncounted: "traffic_counters off",
  direct: "direct routing",
  bare: "bare VXLAN",
  docker: "Docker's overlay",
  hosts: "host to host",
};

/** The rows of a load on one long flow. `goal` applies to the flow cache. */
function listRows(goal?: number): Row[] {
  return [
    ["cache", "bare", goal],
    ["cache", "docker"],
    ["cache", "hosts"],
    ["vip", "bare"],
    ["off", "bare"],
    ["direct", "bare"],
  ];
}

export const TUNNEL = defineBenchmark("tunnel", 100, async (runs, paths) => [
  ...(await measureLoad(runs, paths, STREAM, listRows(1.2))),
  ...(await measureLoad(runs, paths, REQUESTS, listRows(1.35))),
  ...(await measureLoad(runs, paths, DATAGRAMS, listRows(1.4))),
  ...(await measureLoad(runs, paths, CONNECTIONS, [
    ...listRows().filter(([path]) => path !== "direct"),
    ["cache", "off", 0.99],
    ["direct", "bare", 0.9],
  ])),
]);

/** With 1,500-byte frames, software checksums and GRO between the hosts. */
export const TUNNEL_FRAMES = defineBenchmark("tunnel-frames", 100, async (runs, paths, testbed) => {
  await testbed.useRealFrames();
  return [
    ...(await measureLoad(runs, paths, STREAM, listRows())),
    ...(await measureLoad(runs, paths, REQUESTS, listRows())),
  ];
});

export const TRAFFIC_CACHED = defineBenchmark("traffic-cached", 100, measureCounting);

/** With separate client and server processes, by the wall clock. It needs an idle machine. */
export const TUNNEL_IPERF = defineBenchmark("tunnel-iperf", 7, async (runs, paths) => {
  const rows: Row[] = [
    ["cache", "bare"],
    ["cache", "docker"],
  ];
  const servers = listPaths(rows).map((name) =>
    Bun.spawn(["nsenter", `--net=${paths[name].netns[1]}`, "iperf3", "--server"], { stdout: "ignore" }),
  );
  try {
    const measurements: Measurement[] = [];
    for (const load of LOADS) {
      const measure = (name: PathName) => measureRate({ ...paths[name], netns: paths[name].netns[0] }, load);
      measurements.push(...compare({ ...load, name: `iperf3 ${load.name}` }, rows, await sample(runs, rows, measure)));
    }
    return measurements;
  } finally {
    for (const server of servers) server.kill("SIGKILL");
  }
});

function defineBenchmark(
  name: string,
  runs: number,
  measure: (runs: number, paths: Paths, testbed: TunnelPaths) => Promise<Measurement[]>,
): Benchmark {
  return {
    name,
    runs,
    whyNot: () => (process.getuid?.() === 0 ? checkPrograms("iperf3", "dockerd", "busybox", "ethtool") : "needs root"),
    async run(count) {
      const testbed = new TunnelPaths();
      try {
        return await measure(count, await testbed.open(), testbed);
      } finally {
        await testbed.close();
      }
    },
  };
}

function listPaths(rows: readonly Row[]): PathName[] {
  return [...new Set(rows.flatMap(([path, baseline]) => [baseline, path]))];
}

async function sample(
  runs: number,
  rows: readonly Row[],
  measure: (path: PathName) => number | Promise<number>,
): Promise<Samples> {
  const names = listPaths(rows);
  const results = await measureAlternately(
    runs,
    names.map((name) => () => measure(name)),
  );
  return Object.fromEntries(names.map((name, index) => [name, results[index]]));
}

function compare({ name, unit }: Pick<Load, "name" | "unit">, rows: readonly Row[], samples: Samples): Measurement[] {
  return rows.map(([path, baseline, minRatio]) => ({
    name: `${path === "cache" ? name : `${name}, ${LABELS[path]}`} vs. ${LABELS[baseline]}`,
    unit,
    reference: LABELS[baseline],
    dcosNet: summarize(samples[path] ?? []),
    baseline: summarize(samples[baseline] ?? []),
    ...(minRatio !== undefined && { budget: { minRatio } }),
  }));
}

async function measureLoad(runs: number, paths: Paths, load: Load, rows: readonly Row[]): Promise<Measurement[]> {
  return compare(load, rows, await sampleLoad(runs, paths, load, rows));
}

function sampleLoad(runs: number, paths: Paths, load: Load, rows: readonly Row[]): Promise<Samples> {
  return runOnOneCore(async () => {
    const traffic = new Map<PathName, Traffic>();
    try {
      for (const name of listPaths(rows)) traffic.set(name, await load.start(paths[name], name === "vip" ? 1 : 0));
      const measure = (name: PathName) => measureWorkRate(SLICE_SECONDS, traffic.get(name)?.step ?? (() => Number.NaN));
      return await sample(runs, rows, measure);
    } finally {
      for (const { close } of traffic.values()) await close();
    }
  });
}

/**
 * Measures the cost of the traffic counters with the default settings, under which the flow cache carries the flows.
 * Two identical pairs of hosts can differ by more than that cost, so the pairs swap roles.
 */
async function measureCounting(runs: number, paths: Paths, testbed: TunnelPaths): Promise<Measurement[]> {
  const rows: Row[] = [["cache", "uncounted", 0.97]];
  const results = [STREAM, REQUESTS, DATAGRAMS, CONNECTIONS].map((load) => ({ load, rounds: [] as Samples[] }));
  const swapped = { ...paths, cache: paths.uncounted, uncounted: paths.cache };
  for (const roles of [paths, swapped, swapped, paths]) {
    await testbed.countOnlyOn(roles.cache);
    for (const { load, rounds } of results) rounds.push(await sampleLoad(runs, roles, load, rows));
  }
  return results.flatMap(({ load, rounds }) => {
    const pool = (name: PathName) => rounds.flatMap((samples) => samples[name] ?? []);
    return compare(load, rows, { cache: pool("cache"), uncounted: pool("uncounted") });
  });
}
