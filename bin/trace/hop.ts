import { show } from "../../host/output.ts";
import { type App, EXIT } from "../app.ts";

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
}

/** The output of a trace. */
interface TraceOutput {
  readonly hops: readonly Hop[];
  /** The first failed hop. */
  readonly broken?: Hop;
}

/** Prints a trace, and sets exit status 1 if a hop failed. */
export function showHops(app: App, json: boolean, hops: readonly Hop[]): void {
  const broken = hops.find(({ ok }) => !ok);
  show(app.out, json, { hops, ...(broken && { broken }) }, formatHops);
  if (broken !== undefined) app.exitCode = EXIT.bad;
}

function formatHops({ hops, broken }: TraceOutput): string[] {
  const width = Math.max(MIN_WIDTH, ...hops.map(({ hop }) => hop.length));
  const lines = hops.map(({ hop, ok, text }) => `  ${ok ? "ok    " : "BROKEN"}  ${hop.padEnd(width)}  ${text}`);
  if (broken === undefined) return [...lines, "all hops are ok"];
  const { hop, text, remedy } = broken;
  return [...lines, `first broken hop: ${hop}: ${text}`, ...(remedy === undefined ? [] : [`suggested fix: ${remedy}`])];
}
