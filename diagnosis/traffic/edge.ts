import type { Edge, EdgeCounts } from "../../lib/net/edge.ts";

export type EdgeTraffic = Edge & EdgeCounts;

/** The traffic since the previous reading. An attempt and its answer can fall into consecutive readings. */
export interface TrafficReading {
  /** The end of the interval, in Unix milliseconds. */
  readonly at: number;
  readonly intervalMs: number;
  /** Only edges that had traffic in the interval. */
  readonly edges: readonly EdgeTraffic[];
  /** The number of packets that were not counted in the interval because a kernel set was full. */
  readonly overflow: number;
}

/** An edge that has had attempts but no accepted connection since `since`. */
export interface FailingEdge extends Edge, Pick<EdgeCounts, "attempts" | "resets"> {
  /** Unix milliseconds. */
  readonly since: number;
}

/** `off`: the setting or the DC/OS mode disables counting. `failed`: the table cannot be installed or read. */
export type CountingStatus = { readonly state: "on" | "off" } | { readonly state: "failed"; readonly problem: string };

/** The state of the counting itself. The totals cover the time since the agent started. */
export interface CountingReport {
  readonly status: CountingStatus;
  readonly totals: EdgeCounts & Pick<TrafficReading, "overflow">;
  /** The number of edges in the last reading. */
  readonly activeEdges: number;
  readonly failingEdges: number;
}

export const NO_COUNTS: EdgeCounts = { attempts: 0, accepted: 0, resets: 0, sentBytes: 0, receivedBytes: 0 };

const COUNT_NAMES = Object.keys(NO_COUNTS) as (keyof EdgeCounts)[];
export const READING_INTERVAL_MS = 10_000;

/** Returns a string that identifies an edge. */
export function edgeKey({ protocol, client, destination, port, backend }: Edge): string {
  return `${protocol} ${client} ${destination} ${port} ${backend}`;
}

/** Modifies and returns `sum`. */
export function addEdgeCounts(sum: Record<keyof EdgeCounts, number>, counts: EdgeCounts): EdgeCounts {
  for (const name of COUNT_NAMES) sum[name] += counts[name];
  return sum;
}
