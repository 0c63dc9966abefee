import type { Cancel, Clock } from "../clock.ts";
import { TIME_SLICE_MS } from "./time-slice.ts";

interface Job {
  readonly steps: Iterator<unknown>;
  readonly onDone: () => void;
}

/**
 * Runs jobs in order, one step at a time. A short job completes synchronously. A long job yields to the event loop
 * between steps, and later jobs wait for it.
 */
export class WorkQueue {
  readonly #clock: Clock;
  readonly #jobs: Job[] = [];
  #isWorking = false;
  #next: Cancel | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isBusy(): boolean {
    return this.#jobs.length > 0;
  }

  /** Queues a job. `onDone` runs after the job has finished and left the queue. */
  add(steps: Iterator<unknown>, onDone: () => void): void {
    this.#jobs.push({ steps, onDone });
    if (!this.#isWorking && this.#next === undefined) this.#run();
  }

  /** Discards unfinished jobs. */
  stop(): void {
    this.#next?.();
    this.#next = undefined;
    this.#jobs.length = 0;
  }

  #run(): void {
    const since = this.#clock.monotonic();
    this.#isWorking = true;
    try {
      for (let work = this.#jobs[0]; work !== undefined; work = this.#jobs[0]) {
        if (work.steps.next().done === true) {
          this.#jobs.shift();
          work.onDone();
        } else if (this.#clock.monotonic() - since >= TIME_SLICE_MS) {
          this.#next = this.#clock.schedule(0, () => {
            this.#next = undefined;
            this.#run();
          });
          return;
        }
      }
    } finally {
      this.#isWorking = false;
    }
  }
}
