/**
 * Runs an operation per key, with bounded concurrency. Runs for one key never overlap, and a slow key does not delay
 * other keys.
 */
export class KeyedQueue {
  readonly #run: (key: string) => Promise<void>;
  readonly #maxActive: number;
  readonly #waiting = new Map<string, PromiseWithResolvers<void>>();
  readonly #active = new Set<string>();

  constructor(run: (key: string) => Promise<void>, maxActive: number) {
    this.#run = run;
    this.#maxActive = maxActive;
  }

  /** Settles with a run that starts after this call. Requests that wait for the same key share one run. */
  request(key: string): Promise<void> {
    const waiting = this.#waiting.getOrInsertComputed(key, () => Promise.withResolvers<void>());
    this.#startRuns();
    return waiting.promise;
  }

  #startRuns(): void {
    for (const [key, { resolve, reject }] of this.#waiting) {
      if (this.#active.size >= this.#maxActive) return;
      if (this.#active.has(key)) continue;
      this.#waiting.delete(key);
      this.#active.add(key);
      void this.#run(key)
        .then(resolve, reject)
        .then(() => {
          this.#active.delete(key);
          this.#startRuns();
        });
    }
  }
}
