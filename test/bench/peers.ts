import { join } from "node:path";
import { Host } from "./host.ts";
import { type Benchmark, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";
import type { Reply, Request, Spec } from "./peers-host.ts";
import { formatNumber } from "./report.ts";

const PEERS = 4000;

/**
 * Measures programming a large overlay into an empty namespace. dcos-net plans and applies the changes in process. The
 * baseline runs prepared commands with `ip -batch` and `bridge -batch`.
 */
export const PEERS_PROGRAMMED: Benchmark = {
  name: "peers",
  runs: 10,
  whyNot: () => (process.getuid?.() === 0 ? undefined : "needs root"),
  run: async (runs) => {
    const dcosNet = hostOf("dcosNet");
    const baseline = hostOf("baseline");
    try {
      const times = await paired(
        runs,
        async () => (await dcosNet.send("program")).elapsed,
        async () => (await baseline.send("program")).elapsed,
      );
      return [
        {
          name: `${formatNumber(PEERS)} peers programmed`,
          reference: "ip -batch, then bridge -batch",
          dcosNet: summarize(times.dcosNet),
          baseline: summarize(times.baseline),
          budget: { ratio: 1.2 },
        },
      ];
    } finally {
      await Promise.all([dcosNet.close(), baseline.close()]);
    }
  },
};

function hostOf(side: Spec["side"]): Host<Request, Reply> {
  const spec: Spec = { side, peers: PEERS };
  return new Host<Request, Reply>(join(import.meta.dir, "peers-host.ts"), spec);
}
