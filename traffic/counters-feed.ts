import type { Cancel } from "../lib/clock.ts";
import { forEachSliced } from "../lib/time-slice.ts";
import {
  type CountingReport,
  type CountingStatus,
  type Edge,
  type EdgeTraffic,
  edgeKey,
  type FailingEdge,
  NO_COUNTS,
  type TrafficReading,
  type TrafficSource,
} from "./edge.ts";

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
    this.#activeEdges = 0;
  }

  /** Never rejects. */
  async publish(raw: TrafficReading): Promise<void> {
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
    for (const listener of [...this.#listeners]) {
      try {
        await listener(reading);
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
