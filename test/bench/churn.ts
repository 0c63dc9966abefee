import { join } from "node:path";
import type { Spec } from "./churn-host.ts";
import { Host } from "./host.ts";
import { LOAD } from "./load.ts";
import { type Benchmark, summarize } from "./measurement.ts";

const WARM_UP_ROUNDS = 4;

/** Measures the agent's CPU time after a container's link appears, in a large and a small cluster at once. */
export const CONTAINER_START: Benchmark = {
  name: "container-start",
  runs: 5,
  whyNot: LOAD.whyNot,
  async run(runs) {
    const sample = async (peers: number) =>
      summarize((await repeat({ peers }, WARM_UP_ROUNDS + runs)).slice(WARM_UP_ROUNDS));
    const [large, baseline, control] = await Promise.all([sample(3000), sample(3), sample(3)]);
    const compared = { reference: "3 peers", baseline };
    return [
      {
        name: "CPU time after a container start, 3,000 vs. 3 peers",
        ...compared,
        dcosNet: large,
        budget: { ratio: 1.5 },
      },
      { name: "Control: 3 vs. 3 peers", ...compared, dcosNet: control },
    ];
  },
};

/** Checks that the memory of removed virtual IPs is reused. Each round has new names. */
export const VIP_ROUNDS: Benchmark = {
  name: "vip-rounds",
  runs: 10,
  whyNot: LOAD.whyNot,
  async run(runs) {
    const rounds = await repeat({ vips: 10_000 }, runs);
    const middle = runs >> 1;
    return [
      { name: "Peak anonymous RSS with 10,000 VIPs, first round", unit: "MB", dcosNet: summarize(rounds.slice(0, 1)) },
      {
        name: "Peak anonymous RSS, last three rounds vs. middle three",
        unit: "MB",
        reference: "earlier rounds",
        dcosNet: summarize(rounds.slice(-3)),
        baseline: summarize(rounds.slice(Math.max(0, middle - 2), middle + 1)),
        budget: { ratio: 1.05 },
      },
    ];
  },
};

async function repeat(spec: Spec, rounds: number): Promise<number[]> {
  const host = new Host<null, number>(join(import.meta.dir, "churn-host.ts"), spec);
  try {
    return await Array.fromAsync({ length: rounds }, () => host.send(null));
  } finally {
    await host.close();
  }
}
