import { existsSync } from "node:fs";
import type { EngineName } from "../../cluster/allocation/open-store.ts";
import { ENGINES, type Ensemble, engineProblem } from "../support/cluster/ensemble.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { findLeader, moveToEngine, tryPost } from "../support/lab/engine.ts";
import { dropOnUnderlay } from "../support/lab/failover.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { until } from "../support/wait.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";

const CLIENT = 4;
const BUDGET_MS = 10_000;
/** Lets the former leader rejoin the election. */
const CALM_MS = 3000;

type Fault = (lab: ClusterLab, ensemble: Ensemble, leader: number, member: number) => Promise<unknown>;

async function killLeader(lab: ClusterLab, leader: number): Promise<void> {
  lab.defer(() => lab.start(leader));
  await lab.signal(leader, "SIGKILL");
}

/** `member` leads the ensemble. */
const FAULTS: Readonly<Record<string, Fault>> = {
  "no fault": async () => {},
  "leader killed": (lab, _, leader) => killLeader(lab, leader),
  "engine's leader killed": (_, ensemble, _leader, member) => ensemble.kill(member),
  "both killed": (lab, ensemble, leader, member) => Promise.all([killLeader(lab, leader), ensemble.kill(member)]),
  "power loss of the leader's host": (lab, _, leader) =>
    dropOnUnderlay(lab, `iifname n${leader}`, `oifname n${leader}`),
};

/** Measures the time from a fault until an ordinary node has confirmed a change that it started at that moment. */
export const ENGINE_FAILOVER: Benchmark = {
  name: "engine-failover",
  runs: 5,
  whyNot() {
    if (process.getuid?.() !== 0) return "needs root";
    if (!existsSync(EXECUTABLE)) return "dist/dcos-net is missing; run make build";
    return ENGINES.map(engineProblem).find((problem) => problem !== undefined);
  },
  async run(runs) {
    const results: Measurement[] = [];
    for (const engine of ENGINES) results.push(...(await measure(engine, runs)));
    return results;
  },
};

async function measure(engine: EngineName, runs: number): Promise<Measurement[]> {
  const lab = new ClusterLab();
  let count = 0;
  const change = (): Promise<void> =>
    until(async () => {
      const request = { action: "add", target: `b${++count}.example.com`, frameworks: ["shop"] };
      return (await tryPost(lab, CLIENT, "/v1/bindings", request)).body !== undefined;
    }, "a confirmed change");
  try {
    await lab.upAndAgree(CLIENT);
    const ensemble = await moveToEngine(lab, engine);
    const results: Measurement[] = [];
    for (const [name, inject] of Object.entries(FAULTS)) {
      const samples: number[] = [];
      while (samples.length < runs) {
        await change();
        // A random delay keeps the fault from always hitting the same phase of the heartbeats.
        await Bun.sleep(CALM_MS + 2000 * Math.random());
        const [leader, member] = [await findLeader(lab), await ensemble.findLeader()];
        const startedAt = performance.now();
        await inject(lab, ensemble, leader, member);
        await change();
        samples.push(performance.now() - startedAt);
        await dropOnUnderlay(lab);
        await lab.undo();
        await ensemble.recover();
        await lab.agree();
      }
      console.error(`${engine}, ${name}: ${samples.map(Math.round).join(", ")} ms`);
      results.push({ name: `${engine}: ${name}`, dcosNet: summarize(samples), budget: { max: BUDGET_MS } });
    }
    return results;
  } finally {
    await lab.close();
  }
}
