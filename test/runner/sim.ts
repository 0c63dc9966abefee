import { parseArgs } from "node:util";
import { messageOf } from "../../lib/error.ts";
import { chaos, HEAL_LIMIT_MS } from "../sim/chaos.ts";

// Runs a simulated cluster through random faults:
//   bun test/runner/sim.ts [--seed N] [--nodes N] [--seconds N] [--runs N]
// Each run increments the seed. Exit status: 0 if all invariants held, 1 if one was violated (the run's event history
// is printed), 2 for invalid usage.

const { values } = parseArgs({
  options: {
    seed: { type: "string", default: String(Math.floor(Math.random() * 1_000_000)) },
    nodes: { type: "string", default: "30" },
    seconds: { type: "string", default: "60" },
    runs: { type: "string", default: "1" },
  },
});
const [seed = 0, nodes = 0, seconds = 0, runs = 0] = [values.seed, values.nodes, values.seconds, values.runs].map(
  Number,
);
if (![seed, nodes, seconds, runs].every((value) => Number.isInteger(value) && value >= 0) || nodes < 2) {
  console.error(
    "usage: sim [--seed N] [--nodes N] [--seconds N] [--runs N]; values must be non-negative integers, and --nodes at least 2",
  );
  process.exit(2);
}

/** Returns true if all invariants hold for this seed. */
function runOnce(runSeed: number): boolean {
  const start = performance.now();
  const { world, invariants, healedMs } = chaos({ seed: runSeed, nodes, seconds, loss: 0.02, doubled: 0.01 });
  const elapsed = ((performance.now() - start) / 1000).toFixed(1);
  const trace = world.traceHash.toString(16).padStart(8, "0");
  const healed = healedMs === undefined ? "never" : `${(healedMs / 1000).toFixed(2)} s`;
  console.log(
    `seed ${runSeed}: ${nodes} nodes, ${(world.now / 1000).toFixed(0)} s simulated in ${elapsed} s, ` +
      `${world.packets} packets, convergence: ${healed}, trace ${trace}`,
  );
  if (healedMs === undefined || healedMs > HEAL_LIMIT_MS)
    invariants.violations.push(`convergence exceeded the time limit: ${healed}`);
  try {
    invariants.assertKept();
    return true;
  } catch (error) {
    console.log(messageOf(error));
    console.log(`\nto reproduce: make sim SEED=${runSeed} SIM_NODES=${nodes} SIM_SECONDS=${seconds}`);
    return false;
  }
}

for (let run = 0; run < runs; run++) {
  if (!runOnce(seed + run)) {
    process.exitCode = 1;
    break;
  }
}
