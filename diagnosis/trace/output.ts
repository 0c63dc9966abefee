import { EXIT } from "../../agent/cli/app.ts";
import { type Cell, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { Hop } from "./hop.ts";
import { addNextSteps } from "./next-step.ts";

/** The minimum width of the hop name column. Most hop names fit, so that columns line up across traces. */
const MIN_WIDTH = 7;

/** The output of a trace. */
export interface TraceOutput {
  readonly hops: readonly Hop[];
  /** The first failed hop that shows a cause, or else the first failed hop. */
  readonly broken?: Hop;
  /** True if no hop failed and traffic was seen to work. */
  readonly verified: boolean;
  /** The evidence that the trace could not get. */
  readonly missing: readonly string[];
  /** Limits of the trace that do not affect its verdict. */
  readonly notes?: readonly string[];
}

/** Prints a trace, and sets exit status 1 if a hop failed. */
export function showHops(
  app: App,
  json: boolean,
  hops: readonly Hop[],
  missing: Iterable<string>,
  notes: readonly string[] = [],
): void {
  const output = { ...summarizeHops(hops, missing), ...(notes.length > 0 && { notes }) };
  show(app.out, json, output, formatHops);
  if (output.broken !== undefined) app.exitCode = EXIT.bad;
}

export function summarizeHops(traced: readonly Hop[], missing: Iterable<string>): TraceOutput {
  const hops = addNextSteps(traced);
  const broken = hops.find(({ ok, isSymptom }) => !ok && !isSymptom) ?? hops.find(({ ok }) => !ok);
  const verified = broken === undefined && hops.some((hop) => hop.verified);
  return { hops, ...(broken && { broken }), verified, missing: [...missing] };
}

export function formatHops({ hops, broken, verified, missing, notes = [] }: TraceOutput): Line[] {
  const rows = hops.map((each) => [formatState(each), each.hop.padEnd(MIN_WIDTH), each.text]);
  const lines = [
    ...table([], rows, { indent: 2 }),
    ...missing.map((text) => `missing evidence: ${text}`),
    ...notes.map((text) => `note: ${text}`),
  ];
  const problem = broken ?? hops.find(({ warning }) => warning);
  if (problem !== undefined) {
    const { hop, text, remedy } = problem;
    const label = broken === undefined ? "first warning" : "first broken hop";
    return [...lines, `${label}: ${hop}: ${text}`, ...(remedy ? [`suggested fix: ${remedy}`] : [])];
  }
  if (!verified) return [...lines, "no hop failed, but no traffic was seen to reach the destination"];
  return [...lines, missing.length === 0 ? "all hops are ok" : "the probes succeeded, but the trace is incomplete"];
}

function formatState({ ok, warning }: Hop): Cell {
  if (!ok) return verdict("BROKEN", false);
  return warning ? { text: "WARN  ", tone: "warning" } : verdict("ok    ", true);
}
