import { EXIT } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { CaptureResult } from "../evidence/model.ts";

/** The minimum width of the hop name column. Most hop names fit, so that columns line up across traces. */
const MIN_WIDTH = 7;

/** One step of a trace. */
export interface Hop {
  readonly hop: string;
  readonly ok: boolean;
  /** A human-readable result. */
  readonly text: string;
  /** The suggested fix, if known. Commands in backticks can be run verbatim. */
  readonly remedy?: string;
  /** Set if the destination answered a probe from the origin of the trace. */
  readonly verified?: true;
  /** Set with `ok` if a probe failed in a way that affects only some clients, or that clients recover from. */
  readonly warning?: true;
  /** The result of a failed probe: `no answer` or an errno name. */
  readonly result?: string;
  /** The conclusion from the kernel capture of this hop's probe. */
  readonly explanation?: CaptureResult["explanation"];
  /** The captured events. */
  readonly evidence?: CaptureResult["evidence"];
}

export function asWarning(hop: Hop): Hop {
  return { ...hop, ok: true, warning: true };
}

export function isClean({ ok, warning }: Hop): boolean {
  return ok && warning !== true;
}

/** The output of a trace. */
export interface TraceOutput {
  readonly hops: readonly Hop[];
  /** The first failed hop. */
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

export function summarizeHops(hops: readonly Hop[], missing: Iterable<string>): TraceOutput {
  const broken = hops.find(({ ok }) => !ok);
  const verified = broken === undefined && hops.some((hop) => hop.verified);
  return { hops, ...(broken && { broken }), verified, missing: [...missing] };
}

export function formatHops({ hops, broken, verified, missing, notes = [] }: TraceOutput): string[] {
  const width = Math.max(MIN_WIDTH, ...hops.map(({ hop }) => hop.length));
  const lines = [
    ...hops.map((each) => `  ${formatState(each)}  ${each.hop.padEnd(width)}  ${each.text}`),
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

function formatState({ ok, warning }: Hop): string {
  if (!ok) return "BROKEN";
  return warning ? "WARN  " : "ok    ";
}
