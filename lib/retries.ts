import type { Cancel, Clock } from "./clock.ts";
import { messageOf } from "./error.ts";
import type { Log } from "./log.ts";

const FIRST_WAIT_MS = 1000;
const MAX_WAIT_MS = 60_000;

/** Something that should be done and isn't yet. */
export interface Unfinished {
  /** As a verb phrase: `open the HTTP API`. */
  readonly what: string;
  readonly problem: string;
  /** Wall clock when it failed first, milliseconds since 1970. */
  readonly since: number;
}

/** What failed and is tried again, so that no error is logged and then forgotten. */
export class Retries {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #unfinished = new Map<string, Unfinished>();
  readonly #waits = new Map<string, Cancel>();
  #isStopped = false;

  constructor(clock: Clock, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  /** Does `work` now, and while it throws again after waits that double. Of several calls for the same thing only the
   *  last call counts. Resolves after the first attempt. */
  attempt(what: string, work: () => void | Promise<void>): Promise<void> {
    this.#waits.get(what)?.();
    this.#waits.delete(what);
    return this.#try(what, work, FIRST_WAIT_MS);
  }

  /** Notes how something stands that tries itself again: its problem, or undefined once it is done. */
  note(what: string, problem: string | undefined): void {
    const before = this.#unfinished.get(what);
    if (problem === undefined) {
      if (this.#unfinished.delete(what)) this.#log.info("done at last", { what });
      return;
    }
    if (before?.problem !== problem) this.#log.error("failed, and is tried again", { what, problem });
    this.#unfinished.set(what, { what, problem, since: before?.since ?? this.#clock.now() });
  }

  list(): readonly Unfinished[] {
    return [...this.#unfinished.values()];
  }

  /** Tries nothing any more. */
  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#waits.values()) cancel();
    this.#waits.clear();
  }

  async #try(what: string, work: () => void | Promise<void>, waitMs: number): Promise<void> {
    try {
      await work();
      this.note(what, undefined);
    } catch (error) {
      this.note(what, messageOf(error));
      if (this.#isStopped) return;
      const again = () => void this.#try(what, work, Math.min(MAX_WAIT_MS, waitMs * 2));
      this.#waits.set(what, this.#clock.schedule(waitMs, again));
    }
  }
}
