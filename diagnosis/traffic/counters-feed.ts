import type { Cancel } from "../../lib/clock.ts";
import type { Edge } from "../../lib/edge.ts";
import { forEachSliced } from "../../lib/time-slice.ts";
import {
  type CountingReport,
  type CountingStatus,
  type EdgeTraffic,
  edgeKey,
  type FailingEdge,
  NO_COUNTS,
  type TrafficReading,
  type TrafficSource,
} from "./edge.ts";
import { MAX_COUNTERS } from "./table.ts";

type Listener = Parameters<TrafficSource["subscribe"]>[0];

/** One attempt without an answer can be in flight at the time of a reading. */
const MIN_FAILED_ATTEMPTS = 3;
/** An edge is no longer failing if it has had no attempt for this long. */
const FAILURE_MEMORY_MS = 60_000;
const MAX_FAILING_EDGES = 1000;
const COUNT_NAMES = Object.keys(NO_COUNTS) as (keyof typeof NO_COUNTS)[];

/** Delivers readings to listeners, and tracks the edges whose attempts all fail. */
export class TrafficFeed implements TrafficSource {
  readonly #listeners = new Set<Listener>();
  readonly #samplers = new Set<(edges: readonly EdgeTraffic[]) => void | Promise<void>>();
  readonly #bypassed = new Map<string, Edge & Record<keyof typeof NO_COUNTS, number>>();
  #early: TrafficReading | undefined;
  readonly #failures = new Map<string, { readonly edge: FailingEdge; readonly lastAt: number }>();
  readonly #exclusions = new Set<(edge: Edge) => boolean>();
  readonly #totals = { ...NO_COUNTS, overflow: 0 };
  #activeEdges = 0;
  #status: CountingStatus = { state: "off" };

  constructor(private readonly onListenerError: (error: unknown) => void) {}

  subscribe(listener: Listener): Cancel {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Like `subscribe`, but `listener` also receives early readings, and the edges that are excluded. */
  subscribeSamples(listener: (edges: readonly EdgeTraffic[]) => void | Promise<void>): Cancel {
    this.#samplers.add(listener);
    return () => this.#samplers.delete(listener);
  }

  failingEdges(): FailingEdge[] {
    return [...this.#failures.values()]
      .flatMap(({ edge }) => (edge.attempts >= MIN_FAILED_ATTEMPTS ? [edge] : []))
      .sort((a, b) => b.attempts - a.attempts);
  }

  status(): CountingStatus {
    return this.#status;
  }

  report(): CountingReport {
    const failingEdges = this.failingEdges().length;
    return { status: this.#status, totals: this.#totals, activeEdges: this.#activeEdges, failingEdges };
  }

  /** Hides the matching edges from listeners and totals. */
  exclude(isExcluded: (edge: Edge) => boolean): Cancel {
    this.#exclusions.add(isExcluded);
    return () => this.#exclusions.delete(isExcluded);
  }

  setStatus(status: CountingStatus): void {
    this.#status = status;
    if (status.state === "on") return;
    this.#failures.clear();
    this.#bypassed.clear();
    this.#early = undefined;
    this.#activeEdges = 0;
  }

  /** Adds bytes that bypassed the kernel's counters to the next reading. */
  addBytes(edge: Edge, sentBytes: number, receivedBytes: number): void {
    if (this.#status.state !== "on") return;
    const key = edgeKey(edge);
    if (!this.#bypassed.has(key) && this.#bypassed.size >= MAX_COUNTERS) return;
    const sum = this.#bypassed.getOrInsertComputed(key, () => ({ ...edge, ...NO_COUNTS }));
    sum.sentBytes += sentBytes;
    sum.receivedBytes += receivedBytes;
  }

  /** Takes a reading between two regular ones, and adds it to the next of them. Never rejects. */
  async sample(counted: TrafficReading): Promise<TrafficReading> {
    const edges = [...this.#bypassed.values()];
    this.#bypassed.clear();
    const reading =
      edges.length === 0 ? counted : await addReadings({ at: counted.at, intervalMs: 0, edges, overflow: 0 }, counted);
    const sum = this.#early === undefined ? reading : await addReadings(this.#early, reading);
    this.#early = sum;
    await this.#deliver(this.#samplers, reading.edges);
    return sum;
  }

  /** Never rejects. */
  async publish(last: TrafficReading): Promise<void> {
    const raw = await this.sample(last);
    this.#early = undefined;
    const edges: EdgeTraffic[] = [];
    const reading = { ...raw, edges };
    for (const [key, { lastAt }] of this.#failures) {
      if (reading.at - lastAt > FAILURE_MEMORY_MS) this.#failures.delete(key);
    }
    await forEachSliced(raw.edges, (edge) => {
      if (this.#exclusions.values().some((isExcluded) => isExcluded(edge))) return;
      edges.push(edge);
      for (const name of COUNT_NAMES) this.#totals[name] += edge[name];
      this.#track(edge, reading);
    });
    this.#totals.overflow += raw.overflow;
    this.#activeEdges = edges.length;
    await this.#deliver(this.#listeners, reading);
  }

  async #deliver<T>(listeners: Iterable<(value: T) => void | Promise<void>>, value: T): Promise<void> {
    for (const listener of [...listeners]) {
      try {
        await listener(value);
      } catch (error) {
        this.onListenerError(error);
      }
    }
  }

  /** UDP is ignored, because many UDP protocols never reply. */
  #track(traffic: EdgeTraffic, { at, intervalMs, overflow }: TrafficReading): void {
    const { attempts, accepted, resets, sentBytes: _sent, receivedBytes: _received, ...ends } = traffic;
    if (ends.protocol !== "tcp") return;
    const key = edgeKey(ends);
    const known = this.#failures.get(key)?.edge;
    // A full set can have room for an edge's attempts but not for its accepted connections.
    if (accepted > 0 || (overflow > 0 && resets === 0)) this.#failures.delete(key);
    else if (attempts + resets > 0 && (known !== undefined || this.#failures.size < MAX_FAILING_EDGES)) {
      const edge = {
        ...ends,
        attempts: attempts + (known?.attempts ?? 0),
        resets: resets + (known?.resets ?? 0),
        since: known?.since ?? at - intervalMs,
      };
      this.#failures.set(key, { edge, lastAt: at });
    }
  }
}

async function addReadings(first: TrafficReading, second: TrafficReading): Promise<TrafficReading> {
  const sums = new Map<string, EdgeTraffic>();
  await forEachSliced([...first.edges, ...second.edges], (edge) => {
    const key = edgeKey(edge);
    const sum = { ...edge };
    for (const name of COUNT_NAMES) sum[name] += sums.get(key)?.[name] ?? 0;
    sums.set(key, sum);
  });
  const [intervalMs, overflow] = [first.intervalMs + second.intervalMs, first.overflow + second.overflow];
  return { at: second.at, intervalMs, edges: [...sums.values()], overflow };
}
