import type { Cancel } from "../../../lib/clock.ts";

interface Timer {
  readonly at: number;
  action: (() => void) | undefined;
}

/** Simulated time for asynchronous code. All promise continuations run before time advances. */
export class Timeline {
  now = 0;
  /** Sorted with the next timer last. */
  readonly #timers: Timer[] = [];

  schedule(delayMs: number, action: () => void): Cancel {
    const timer: Timer = { at: this.now + Math.max(0, Math.ceil(delayMs)), action };
    this.#timers.splice(this.#timers.findLastIndex(({ at }) => at > timer.at) + 1, 0, timer);
    return () => {
      timer.action = undefined;
    };
  }

  async run(ms: number): Promise<void> {
    const end = this.now + ms;
    await new Promise(setImmediate);
    for (let timer = this.#timers.at(-1); timer !== undefined && timer.at <= end; timer = this.#timers.at(-1)) {
      this.#timers.pop();
      if (timer.action === undefined) continue;
      this.now = Math.max(this.now, timer.at);
      timer.action();
      await new Promise(setImmediate);
    }
    this.now = end;
  }

  /** Advances time until `work` settles. Throws if that takes more than ten simulated minutes. */
  async complete<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([work]).then(() => {
      isSettled = true;
    });
    for (const deadline = this.now + 600_000; !isSettled; await this.run(10)) {
      if (this.now > deadline) throw new Error("the operation never finished");
    }
    return work;
  }

  /** Simulates one second of each day and skips the rest, which is enough for every expiry to take effect. */
  async skipDays(days: number): Promise<void> {
    for (let day = 0; day < days; day += 1) {
      this.now += 86_400_000;
      await this.run(1000);
    }
  }
}
