import { show } from "../../host/output.ts";
import { type App, EXIT } from "../app.ts";

/** Room for what most hops are called, so that walks look alike. */
const MIN_WIDTH = 7;

/** One step of a walk, in the order in which they are looked at. */
export interface Hop {
  readonly hop: string;
  readonly ok: boolean;
  /** In plain words. */
  readonly text: string;
  /** What mends it, where that is known; commands between backquotes can be typed as they are. */
  readonly remedy?: string;
}

/** The walk as it is shown. */
interface Shown {
  readonly hops: readonly Hop[];
  /** The first hop that isn't as it should be. */
  readonly broken?: Hop;
}

/** Shows a walk; the exit status is 1 when a hop is broken. */
export function showHops(app: App, json: boolean, hops: readonly Hop[]): void {
  const broken = hops.find(({ ok }) => !ok);
  show(app.out, json, { hops, ...(broken && { broken }) }, hopLines);
  if (broken !== undefined) app.exitCode = EXIT.bad;
}

function hopLines({ hops, broken }: Shown): string[] {
  const width = Math.max(MIN_WIDTH, ...hops.map(({ hop }) => hop.length));
  const lines = hops.map(({ hop, ok, text }) => `  ${ok ? "ok    " : "BROKEN"}  ${hop.padEnd(width)}  ${text}`);
  if (broken === undefined) return [...lines, "all hops are as they should be"];
  const { hop, text, remedy } = broken;
  return [...lines, `first broken hop: ${hop}: ${text}`, ...(remedy === undefined ? [] : [`what helps: ${remedy}`])];
}
