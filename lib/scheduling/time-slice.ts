import { type Clock, systemClock } from "../clock.ts";

/** How long a job may run before it yields to gossip probes, queries and repairs. */
export const TIME_SLICE_MS = 8;

/**
 * Jobs waiting for a time slice. The queue is shared by the whole process, so that the event loop runs between any two
 * slices regardless of the number of jobs.
 */
const waiting: (() => void)[] = [];

/** A time slice of a long-running job. Check `isOver` after each step, and await `next` if it is true. */
export class TimeSlice {
  #end = 0;

  /** Waits for the job's first time slice. */
  static async begin(): Promise<TimeSlice> {
    const slice = new TimeSlice();
    await slice.next();
    return slice;
  }

  get isOver(): boolean {
    return systemClock.monotonic() >= this.#end;
  }

  /** Calls `work` for each item, yielding as needed. `items` must not change during the iteration. */
  async each<T>(items: Iterable<T>, work: (item: T) => void): Promise<void> {
    for (const item of items) {
      if (this.isOver) await this.next();
      work(item);
    }
  }

  /** Yields to the event loop and waits for the job's next time slice. */
  async next(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    waiting.push(resolve);
    if (waiting.length === 1) systemClock.schedule(0, grantSlice);
    await promise;
    this.#end = systemClock.monotonic() + TIME_SLICE_MS;
  }
}

function grantSlice(): void {
  waiting.shift()?.();
  // This timer can fire only after the slice that was just granted has ended.
  if (waiting.length > 0) systemClock.schedule(0, grantSlice);
}

/** Calls `work` for each item in time slices. `items` must not change during the iteration. */
export async function forEachSliced<T>(items: Iterable<T>, work: (item: T) => void): Promise<void> {
  if (Array.isArray(items) && items.length === 0) return;
  await (await TimeSlice.begin()).each(items, work);
}

/** Like {@link forEachSliced}, but collects the results. */
export async function mapSliced<T, R>(items: Iterable<T>, work: (item: T) => R): Promise<R[]> {
  const results: R[] = [];
  await forEachSliced(items, (item) => results.push(work(item)));
  return results;
}

/** Runs an iterator to completion, yielding to the event loop after each time slice. Short jobs never yield. */
export async function runSliced<T>(steps: Iterator<unknown, T>, clock: Clock): Promise<T> {
  for (let since = clock.monotonic(); ;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    if (clock.monotonic() - since < TIME_SLICE_MS) continue;
    await new Promise<void>((resolve) => clock.schedule(0, resolve));
    since = clock.monotonic();
  }
}
