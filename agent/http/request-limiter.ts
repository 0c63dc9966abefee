import type { Clock } from "../../lib/clock.ts";
import { TokenBucket } from "./bucket.ts";
import { HttpError } from "./http-error.ts";

const BURST = 100;
const PER_SECOND = 50;
const MAX_CONCURRENT = 64;
const MAX_CLIENTS = 1024;

interface Budget {
  readonly bucket: TokenBucket;
  running: number;
}

/** Limits the rate and the concurrency of each client's requests. */
export class RequestLimiter {
  readonly #clock: Clock;
  /** Ordered by the time of the last request. */
  readonly #budgets = new Map<string, Budget>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts a request until the result is disposed. Throws an HttpError 429. */
  admit(client: string, tried: string): Disposable {
    const now = this.#clock.monotonic();
    const budget = this.#getBudget(client, now);
    const waitMs = budget.bucket.take(now);
    if (waitMs > 0) throw busyError(tried, `${PER_SECOND} requests per second`, waitMs);
    if (budget.running >= MAX_CONCURRENT) throw busyError(tried, `${MAX_CONCURRENT} concurrent requests`, 1000);
    budget.running += 1;
    return { [Symbol.dispose]: () => void budget.running-- };
  }

  #getBudget(client: string, now: number): Budget {
    const budget = this.#budgets.get(client) ?? { bucket: new TokenBucket(BURST, PER_SECOND, now), running: 0 };
    this.#budgets.delete(client);
    const [oldest = ""] = this.#budgets.keys();
    if (this.#budgets.size >= MAX_CLIENTS) this.#budgets.delete(oldest);
    this.#budgets.set(client, budget);
    return budget;
  }
}

function busyError(tried: string, limit: string, waitMs: number): HttpError {
  const problem = { tried, reason: `the limit of ${limit} was exceeded`, remedy: "reduce the request rate" };
  return new HttpError(429, "busy", problem, { "Retry-After": String(Math.ceil(waitMs / 1000)) });
}
