import { randomInt } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { EXECUTABLE } from "../../support/lab/lab.ts";
import { releasedExecutable } from "../../support/released.ts";
import { SEED } from "../../support/seed.ts";
import { Host } from "../host.ts";
import type { Benchmark, Measurement } from "../measurement.ts";
import { formatMeasurement, writeResults } from "../report.ts";
import { AXES, type Axis, enlarge, type Size } from "./axes.ts";
import type { Spec } from "./host.ts";
import { type AxisCosts, rankGrowth, selectSummary } from "./ranking.ts";
import type { Cost } from "./survey.ts";

const HAPROXY = "/usr/sbin/haproxy";

/**
 * Measures every everyday command, API route and view of the web UI at a usual size, and at ten times that size along
 * each axis. Reports the worst ratios and the goals, and writes all rows to bench-results/growth-all.json.
 *
 * `SEED=N` repeats the inputs, `AXES=tasks,nodes` selects axes, and `RELEASE=REVISION` also measures that release.
 */
export const GROWTH: Benchmark = {
  name: "growth",
  runs: 1,
  whyNot: () => (process.getuid?.() !== 0 ? "needs root" : existsSync(HAPROXY) ? undefined : `needs ${HAPROXY}`),
  async run(runs) {
    const seed = process.env["SEED"] ? SEED : randomInt(2 ** 31);
    console.log(`growth: SEED=${seed}`);
    const axes = selectAxes(process.env["AXES"] ?? "");
    const release = process.env["RELEASE"] ?? "";
    const own = new Build(EXECUTABLE, seed);
    const released = release === "" ? undefined : new Build(await releasedExecutable(release), seed);
    const sizes = new Set(axes.flatMap((axis) => [axis.usual, enlarge(axis)]));
    for (let run = 0; run < runs; run++) {
      for (const size of sizes) {
        await own.measure(size);
        await released?.measure(size);
      }
    }
    for (const row of (await released?.report(axes, `growth-${release}`)) ?? [])
      console.log(formatMeasurement({ ...row, name: `${release}: ${row.name}` }));
    return own.report(axes, "growth-all");
  },
};

/** Collects the costs of one executable. */
class Build {
  /** By the size in JSON. Most axes share their usual size. */
  readonly #costs = new Map<string, Cost[]>();

  constructor(
    private readonly executable: string,
    private readonly seed: number,
  ) {}

  async measure(size: Size): Promise<void> {
    const spec: Spec = { executable: this.executable, size, seed: this.seed };
    const host = new Host<null, Cost[]>(join(import.meta.dir, "host.ts"), spec);
    try {
      this.#costsAt(size).push(...(await host.send(null)));
    } finally {
      await host.close();
    }
  }

  /** Saves all rows under `name`, and returns the summary. */
  async report(axes: readonly Axis[], name: string): Promise<Measurement[]> {
    const collect = (axis: Axis): AxisCosts => ({
      axis,
      usual: this.#costsAt(axis.usual),
      large: this.#costsAt(enlarge(axis)),
    });
    const ranked = rankGrowth(axes.map(collect));
    await writeResults(name, ranked);
    return selectSummary(ranked, axes);
  }

  #costsAt(size: Size): Cost[] {
    return this.#costs.getOrInsert(JSON.stringify(size), []);
  }
}

function selectAxes(list: string): readonly Axis[] {
  if (list === "") return AXES;
  return list.split(",").map((key) => {
    const axis = AXES.find((each) => each.key === key);
    if (axis === undefined) throw new Error(`AXES: ${key} is none of ${AXES.map((each) => each.key).join(", ")}`);
    return axis;
  });
}
