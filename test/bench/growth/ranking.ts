import { type Compared, type Measurement, ratioOf, summarize } from "../measurement.ts";
import { formatNumber } from "../report.ts";
import { type Axis, FACTOR } from "./axes.ts";
import type { Cost } from "./survey.ts";

/** The costs of all operations in each run, at the usual and the large size of one axis. */
export interface AxisCosts {
  readonly axis: Axis;
  readonly usual: readonly Cost[];
  readonly large: readonly Cost[];
}

const MAX_STEP_RATIO = 2;
const MAX_PS_MS = 500;
/** A garbage collection or a timer of the agent can add this much to any operation. */
const NOISE_MS = 30;
const WORST_ROWS = 10;

/** The step that adds one object of each axis. */
const OWN_STEPS: Readonly<Record<Axis["key"], string>> = {
  tasks: "One more task",
  replicas: "One more replica",
  sharers: "One more task at the address",
  hostnames: "One more hostname",
  policies: "One more policy",
  networks: "One more network",
  nodes: "One changed remote task",
  staticNodes: "One more node",
};

/** Compares each operation's cost at the two sizes of each axis. The rows that use most of their budget come first. */
export function rankGrowth(all: readonly AxisCosts[]): Compared[] {
  const usage = (row: Compared): number =>
    row.dcosNet.median < NOISE_MS || row.budget === undefined || !("ratio" in row.budget)
      ? 0
      : (ratioOf(row) ?? 0) / row.budget.ratio;
  return all.flatMap(compareSizes).sort((a, b) => usage(b) - usage(a));
}

/** Selects the worst of the ranked rows, followed by the others that measure a goal. */
export function selectSummary(ranked: readonly Compared[], axes: readonly Axis[]): Measurement[] {
  const find = (operation: string, axis: Axis): Compared[] =>
    ranked.filter(({ name }) => name === nameRow(operation, axis));
  const steps = axes.flatMap((axis) => find(OWN_STEPS[axis.key], axis));
  const ofTasks = (operation: string): Compared[] =>
    axes.flatMap((axis) => (axis.key === "tasks" ? find(operation, axis) : []));
  const rows = new Set([...ranked.slice(0, WORST_ROWS), ...steps, ...ofTasks("Load a task file")]);
  return [...rows, ...ofTasks("`ps`").map((row) => ({ ...row, budget: { max: MAX_PS_MS } }))];
}

function compareSizes({ axis, usual, large }: AxisCosts): Compared[] {
  const before = Map.groupBy(usual, ({ operation }) => operation);
  return [...Map.groupBy(large, ({ operation }) => operation)].flatMap(([operation, costs]) => {
    const baseline = before.get(operation);
    if (baseline === undefined) return [];
    return {
      name: nameRow(operation, axis),
      reference: `${formatNumber(axis.usual[axis.key])} ${axis.noun}`,
      dcosNet: summarize(costs.map(({ cpuMs }) => cpuMs)),
      baseline: summarize(baseline.map(({ cpuMs }) => cpuMs)),
      budget: { ratio: costs[0]?.kind === "step" ? MAX_STEP_RATIO : FACTOR },
    };
  });
}

function nameRow(operation: string, { key, noun, usual }: Axis): string {
  return `${operation}, ${formatNumber(usual[key] * FACTOR)} ${noun}`;
}
