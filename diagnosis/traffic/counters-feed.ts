import type { Edge, EdgeCounts } from "../../lib/net/edge.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import {
  addEdgeCounts,
  type CountingReport,
  type CountingStatus,
  type EdgeTraffic,
  edgeKey,
  NO_COUNTS,
  type TrafficReading,
} from "./edge.ts";
import { FailureTracker } from "./failures.ts";
import { MAX_COUNTERS } from "./table.ts";

/** Receives each reading, including empty ones. A listener must slice work that grows with the edges. */
type Listener = (reading: TrafficReading) => void | Promise<void>;

/** Delivers readings to the service map and to the failure tracker. */
export class TrafficFeed {
  readonly failures = new FailureTracker();
  /** The edges of these addresses are hidden from the listener and the totals. */
  readonly probeAddresses = new Set<string>();
  #listener: Listener | undefined;
  readonly #bypassed = new Map<string, Edge & Record<keyof typeof NO_COUNTS, number>>();
  readonly #totals = { ...NO_COUNTS, overflow: 0 };
  #activeEdges = 0;
  #status: CountingStatus = { state: "off" };

  constructor(private readonly onListenerError: (error: unknown) => void) {}

  listen(listener: Listener | undefined): void {
    this.#listener = listener;
  }

  status(): CountingStatus {
    return this.#status;
  }

  report(): CountingReport {
    const failingEdges = this.failures.listEdges().length;
    return { status: this.#status, totals: this.#totals, activeEdges: this.#activeEdges, failingEdges };
  }

  setStatus(status: CountingStatus): void {
    this.#status = status;
    if (status.state === "on") return;
    this.failures.clear();
    this.#bypassed.clear();
    this.#activeEdges = 0;
  }

  /** Adds traffic that bypassed the kernel's counters to the next reading. */
  addCounts(edge: Edge, counts: Partial<EdgeCounts>): void {
    if (this.#status.state !== "on") return;
    const key = edgeKey(edge);
    if (!this.#bypassed.has(key) && this.#bypassed.size >= MAX_COUNTERS) return;
    const sum = this.#bypassed.getOrInsertComputed(key, () => ({ ...edge, ...NO_COUNTS }));
    addEdgeCounts(sum, { ...NO_COUNTS, ...counts });
  }

  /** Never rejects. */
  async publish(counted: TrafficReading): Promise<void> {
    const edges: EdgeTraffic[] = [];
    const reading = { ...counted, edges };
    this.failures.expire(reading.at);
    await forEachSliced(await this.#addBypassed(counted.edges), (edge) => {
      if (this.probeAddresses.has(edge.client) || this.probeAddresses.has(edge.backend)) return;
      edges.push(edge);
      addEdgeCounts(this.#totals, edge);
      this.failures.addEdge(edge, reading);
    });
    this.#totals.overflow += reading.overflow;
    this.#activeEdges = edges.length;
    try {
      await this.#listener?.(reading);
    } catch (error) {
      this.onListenerError(error);
    }
  }

  async #addBypassed(counted: readonly EdgeTraffic[]): Promise<Iterable<EdgeTraffic>> {
    if (this.#bypassed.size === 0) return counted;
    const sums = new Map(this.#bypassed);
    this.#bypassed.clear();
    await forEachSliced(counted, (edge) => {
      const sum = sums.getOrInsertComputed(edgeKey(edge), () => ({ ...edge, ...NO_COUNTS }));
      addEdgeCounts(sum, edge);
    });
    return sums.values();
  }
}
