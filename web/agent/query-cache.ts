import { StateSlot } from "../../agent/http/state-slot.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { waitAtMost } from "../../lib/scheduling/time-limit.ts";

/** A query that calls other nodes or scans the cluster. */
export interface Query<T> {
  readonly key: string;
  readonly run: () => Promise<T>;
  /** Returns the pause before the next run, which should grow with the cost of the result. */
  readonly pauseMs: (result: T, durationMs: number) => number;
}

/** Has neither field until the first run ends. */
export interface QueryResult<T> {
  readonly value?: T;
  readonly error?: string;
}

interface Entry {
  result: QueryResult<unknown>;
  isRunning: boolean;
  /** Monotonic time. */
  dueAt: number;
  cancelExpiry: Cancel;
}

const MIN_PAUSE_MS = 1500;
/** Most queries end within this time, so a view rarely opens without its data. */
const FIRST_WAIT_MS = 250;
/** Longer than the refresh interval of a view, and than the gap between two views. */
const MAX_UNUSED_MS = 15_000;
const MAX_ENTRIES = 64;

/**
 * Keeps the latest results of slow queries while a view reads them. All streams are refreshed one after another, so a
 * view that waited for another node would freeze every tab.
 */
export class QueryCache {
  readonly #clock: Clock;
  /** Least recently read first. */
  readonly #entries = new Map<string, Entry>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the latest result, and starts another run if one is due. Waits briefly, and only for the first run. */
  async read<T>(query: Query<T>): Promise<QueryResult<T>> {
    const { key } = query;
    const known = this.#entries.get(key);
    const entry = known ?? { result: {}, isRunning: false, dueAt: 0, cancelExpiry: () => {} };
    this.#remove(key);
    if (this.#entries.size >= MAX_ENTRIES) for (const oldest of this.#entries.keys().take(1)) this.#remove(oldest);
    this.#entries.set(key, entry);
    entry.cancelExpiry = this.#clock.schedule(MAX_UNUSED_MS, () => this.#remove(key));
    if (known === undefined) await waitAtMost(FIRST_WAIT_MS, this.#run(query, entry), this.#clock);
    else if (!entry.isRunning && this.#clock.monotonic() >= entry.dueAt) void this.#run(query, entry);
    return entry.result as QueryResult<T>;
  }

  clear(): void {
    for (const key of this.#entries.keys()) this.#remove(key);
  }

  #remove(key: string): void {
    this.#entries.get(key)?.cancelExpiry();
    this.#entries.delete(key);
  }

  async #run<T>({ run, pauseMs }: Query<T>, entry: Entry): Promise<void> {
    const start = this.#clock.monotonic();
    let pause = 0;
    entry.isRunning = true;
    try {
      const value = await run();
      entry.result = { value };
      pause = pauseMs(value, this.#clock.monotonic() - start);
    } catch (error) {
      entry.result = { error: (error instanceof NetError && error.reason) || messageOf(error) };
    }
    entry.isRunning = false;
    entry.dueAt = this.#clock.monotonic() + Math.max(MIN_PAUSE_MS, pause);
  }
}

export const QUERY_CACHE = new StateSlot<QueryCache>("web");
