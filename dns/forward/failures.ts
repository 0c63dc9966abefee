import type { AskOutcome } from "./ask.ts";

/** How long no upstream is asked again after a failure, milliseconds: RFC 9520 section 3.2 wants 1 s at least. Each
 *  further one doubles it, up to what RFC 8767 section 5 gives for stale answers. */
const PAUSE_MS = { first: 1000, longest: 30_000 } as const;
/** Questions that are remembered at a time. */
const MAX_QUESTIONS = 10_000;

type Failure = Extract<AskOutcome, { outcome: "failed" }>;

interface Remembered {
  readonly failure: Failure;
  readonly pauseMs: number;
  readonly until: number;
}

/** Questions that no upstream could answer, so that whoever repeats one doesn't make us repeat it to them. Pure: given
 *  the monotonic time in milliseconds. */
export class Failures {
  readonly #remembered = new Map<string, Remembered>();

  add(key: string, failure: Failure, now: number): void {
    const before = this.#remembered.get(key);
    const pauseMs = before === undefined ? PAUSE_MS.first : Math.min(before.pauseMs * 2, PAUSE_MS.longest);
    if (this.#remembered.size >= MAX_QUESTIONS) this.#remembered.clear();
    this.#remembered.set(key, { failure, pauseMs, until: now + pauseMs });
  }

  /** What came of the question a moment ago; undefined when it may be asked again. */
  recent(key: string, now: number): Failure | undefined {
    const found = this.#remembered.get(key);
    return found !== undefined && now < found.until ? found.failure : undefined;
  }

  /** Whether it had no answer the last time. */
  has(key: string): boolean {
    return this.#remembered.has(key);
  }

  delete(key: string): void {
    this.#remembered.delete(key);
  }

  clear(): void {
    this.#remembered.clear();
  }
}
