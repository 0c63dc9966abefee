import type { Cancel, Clock } from "../lib/clock.ts";
import { TURN_MS } from "../lib/turns.ts";

interface Work {
  readonly steps: Iterator<unknown>;
  readonly onDone: () => void;
}

/**
 * Runs jobs in order, one step at a time. A short job completes synchronously. A long job yields to the event loop
 * between steps, and later jobs wait for it.
 */
export class InParts {
  readonly #clock: Clock;
  readonly #works: Work[] = [];
  #isWorking = false;
  #next: Cancel | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isBusy(): boolean {
    return this.#works.length > 0;
  }

  /** Queues a job. `onDone` runs after the job has finished and left the queue. */
  add(steps: Iterator<unknown>, onDone: () => void): void {
    this.#works.push({ steps, onDone });
    if (!this.#isWorking && this.#next === undefined) this.#go();
  }

  /** Discards unfinished jobs. */
  stop(): void {
    this.#next?.();
    this.#next = undefined;
    this.#works.length = 0;
  }

  #go(): void {
    const since = this.#clock.monotonic();
    this.#isWorking = true;
    try {
      for (let work = this.#works[0]; work !== undefined; work = this.#works[0]) {
        if (work.steps.next().done === true) {
          this.#works.shift();
          work.onDone();
        } else if (this.#clock.monotonic() - since >= TURN_MS) {
          this.#next = this.#clock.schedule(0, () => {
            this.#next = undefined;
            this.#go();
          });
          return;
        }
      }
    } finally {
      this.#isWorking = false;
    }
  }
}
