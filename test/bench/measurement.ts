/** Summary statistics for one implementation, in the measurement's `unit`. */
export interface Sample {
  readonly runs: number;
  readonly median: number;
  /** Median absolute deviation: half of the runs were within this of the median. */
  readonly mad: number;
  readonly smallest: number;
}

/** A report row. `dcosNet` is dcos-net, and `baseline` is the baseline from the same run. */
export type Measurement = Compared | Standalone;

interface Measured {
  readonly name: string;
  /** The unit of the samples and the budget. Defaults to `ms`. */
  readonly unit?: string;
  readonly dcosNet: Sample;
}

export interface Compared extends Measured {
  /** Describes the baseline. */
  readonly reference: string;
  readonly baseline: Sample;
  /** Omitted for informational comparisons. */
  readonly budget?: Budget;
}

/** A measurement without a baseline. */
export interface Standalone extends Measured {
  readonly baseline?: never;
  /** Omitted for informational measurements. */
  readonly budget?: { readonly max: number };
}

/**
 * A limit on the dcos-net median: a maximum ratio to the baseline (`ratio`), an absolute maximum (`max`), or a minimum
 * ratio if higher is better (`minRatio`).
 */
export type Budget = { readonly ratio: number } | { readonly max: number } | { readonly minRatio: number };

/** A benchmark that `make bench` can run. */
export interface Benchmark {
  /** Selects the benchmark on the command line and names its result file. */
  readonly name: string;
  /** The default number of runs per implementation. */
  readonly runs: number;
  /** Returns the reason if the benchmark cannot run on this machine. */
  readonly whyNot: () => string | undefined;
  readonly run: (runs: number) => Promise<Measurement[]>;
}

export function summarize(times: readonly number[]): Sample {
  const middle = median(times);
  return {
    runs: times.length,
    median: middle,
    mad: median(times.map((time) => Math.abs(time - middle))),
    smallest: Math.min(...times),
  };
}

/** Returns the ratio of dcos-net to the baseline, or undefined if the baseline is missing or zero. */
export function ratioOf({ dcosNet, baseline }: Measurement): number | undefined {
  return baseline === undefined || baseline.median === 0 ? undefined : dcosNet.median / baseline.median;
}

/** Returns the fraction of the budget used, or undefined without a budget. A value above 1 is a miss. */
export function budgetUsage(measurement: Measurement): number | undefined {
  const { budget, dcosNet } = measurement;
  if (budget === undefined) return undefined;
  if ("max" in budget) return dcosNet.median === 0 ? 0 : dcosNet.median / budget.max;
  const ratio = ratioOf(measurement) ?? Number.NaN;
  return "ratio" in budget ? ratio / budget.ratio : budget.minRatio / ratio;
}

/** Returns the 99th percentile by the nearest-rank method. */
export function p99(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.ceil(0.99 * sorted.length) - 1] ?? Number.NaN;
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const half = Math.floor(sorted.length / 2);
  const upper = sorted[half] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[half - 1] ?? upper) + upper) / 2;
}
