import type { Clock } from "../lib/clock.ts";
import { messageOf } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import type { Dataplane, ServiceCounters } from "./dataplane.ts";

const MAX_AGE_MS = 5000;

/**
 * Caches traffic counters. Clients can request them at any rate, and the cost of a kernel read grows with the number of
 * services and connections.
 */
export class CounterCache {
  readonly #dataplane: Pick<Dataplane, "counters">;
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #log: Log;
  #last: { readonly at: number; readonly counters: readonly ServiceCounters[] } | undefined;

  constructor(dataplane: Pick<Dataplane, "counters">, clock: Pick<Clock, "monotonic">, log: Log) {
    this.#dataplane = dataplane;
    this.#clock = clock;
    this.#log = log;
  }

  /** Returns an empty list if the counters cannot be read. */
  counters(): readonly ServiceCounters[] {
    const at = this.#clock.monotonic();
    if (this.#last === undefined || at - this.#last.at > MAX_AGE_MS) this.#last = { at, counters: this.#read() };
    return this.#last.counters;
  }

  #read(): readonly ServiceCounters[] {
    try {
      return this.#dataplane.counters();
    } catch (error) {
      this.#log.warn("counters of virtual IPs not read", { problem: messageOf(error) });
      return [];
    }
  }
}
