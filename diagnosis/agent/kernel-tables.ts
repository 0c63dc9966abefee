import { Sustained } from "../../agent/health/sustained.ts";
import type { CapacityObservations } from "../rules/capacity.ts";

/** Shares of the connection tracking limit. The kernel evicts entries at the limit, so the count stays just below. */
const CONNTRACK = { nearlyFull: 0.9, full: 0.99 } as const;
/** A finding ends after this many samples without the condition, or as soon as the limit is raised. */
const SAMPLES_TO_END = 10;
const NEIGHBOR_STATISTICS = [
  [4, "net/stat/arp_cache"],
  [6, "net/stat/ndisc_cache"],
] as const;

/** Reads a file below /proc. Returns undefined if it does not exist. */
export type ReadProc = (path: string) => string | undefined;

/** Watches the kernel tables whose overflow drops packets. It reads counters only, never the entries. */
export class KernelTables {
  readonly #read: ReadProc;
  readonly #nearlyFull = new Sustained<number>(2, SAMPLES_TO_END);
  readonly #full = new Sustained<number>(2, SAMPLES_TO_END);
  readonly #overflows = new Sustained<{ readonly family: 4 | 6; readonly limit: number }>(1, SAMPLES_TO_END);
  readonly #overflowCounts = new Map<number, number>();

  constructor(read: ReadProc) {
    this.#read = read;
  }

  sample(): Pick<CapacityObservations, "conntrack" | "neighborOverflows"> {
    return { conntrack: this.#sampleConntrack(), neighborOverflows: this.#sampleNeighbors() };
  }

  #sampleConntrack(): CapacityObservations["conntrack"] {
    const limit = Number(this.#read("sys/net/netfilter/nf_conntrack_max"));
    const count = Number(this.#read("sys/net/netfilter/nf_conntrack_count"));
    // A limit of 0 means unlimited. Both values are NaN if the module is not loaded.
    const exceeds = (condition: Sustained<number>, share: number): boolean =>
      condition.update(new Map(limit > 0 && count >= limit * share ? [["", limit]] : [])).includes(limit);
    const isFull = exceeds(this.#full, CONNTRACK.full);
    return exceeds(this.#nearlyFull, CONNTRACK.nearlyFull) ? { limit, isFull } : undefined;
  }

  /** The statistics exist only in the initial network namespace, and cover all namespaces. */
  #sampleNeighbors(): NonNullable<CapacityObservations["neighborOverflows"]> {
    const limitOf = (family: number): number => Number(this.#read(`sys/net/ipv${family}/neigh/default/gc_thresh3`));
    const overflowing = NEIGHBOR_STATISTICS.flatMap(([family, path]) => {
      const count = sumColumn(this.#read(path) ?? "", "table_fulls");
      const previous = this.#overflowCounts.get(family) ?? count;
      this.#overflowCounts.set(family, count);
      return count > previous ? [[path, { family, limit: limitOf(family) }] as const] : [];
    });
    return this.#overflows.update(new Map(overflowing)).filter(({ family, limit }) => limitOf(family) <= limit);
  }
}

/** Sums a column of a file in /proc/net/stat, which has one row of hexadecimal numbers per CPU. */
function sumColumn(text: string, name: string): number {
  const [header = [], ...rows] = text
    .trim()
    .split("\n")
    .map((line) => line.trim().split(/\s+/));
  const column = header.indexOf(name);
  return rows.reduce((sum, row) => sum + Number.parseInt(row[column] ?? "0", 16), 0);
}
