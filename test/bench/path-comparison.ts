import { measureWorkRate } from "./cpu-time.ts";
import { type Measurement, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";
import { type Load, MANY_FLOWS } from "./tunnel-loads.ts";
import type { TunnelPath } from "./tunnel-paths.ts";

const SLICE_SECONDS = 0.02;

export type Row = readonly [label: string, path: TunnelPath, minRatio?: number];

export interface Comparison {
  /** Describes the baseline. */
  readonly reference: string;
  /** The baseline, and the control, which is set up in the same way. */
  readonly baselines: readonly [TunnelPath, TunnelPath];
  readonly rows: readonly Row[];
  /** Follows the load's name in each row. */
  readonly suffix?: string;
  /** Returns the seconds that a path has cost so far. The default is this process's CPU time. */
  readonly readSeconds?: (path: TunnelPath) => number;
}

/** Runs a load on all paths in turns. Returns a measurement for each row, and one for the control. */
export async function comparePaths(runs: number, load: Load, comparison: Comparison): Promise<Measurement[]> {
  const { reference, baselines, suffix = "", readSeconds } = comparison;
  const rows: Row[] = [...comparison.rows, ["control", baselines[1]]];
  await using open = new AsyncDisposableStack();
  const sides: (() => number)[] = [];
  for (const path of [baselines[0], ...rows.map(([, each]) => each)]) {
    const { step, close } = await load.start(path, path.slot ?? 0);
    open.defer(close);
    sides.push(() => measureWorkRate(SLICE_SECONDS, step, readSeconds && (() => readSeconds(path))));
  }
  // One step on that many flows takes ten times as long as a slice.
  const [ofBaseline = [], ...ofRows] = await measureAlternately(
    load === MANY_FLOWS ? Math.ceil(runs / 6) : runs,
    sides,
  );
  return rows.map(([label, , minRatio], index) => ({
    name: `${load.name}${suffix}: ${label}`,
    unit: load.unit,
    reference,
    dcosNet: summarize(ofRows[index] ?? []),
    baseline: summarize(ofBaseline),
    ...(minRatio !== undefined && { budget: { minRatio } }),
  }));
}
