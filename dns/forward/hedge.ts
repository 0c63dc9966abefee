/** Maximum attempts per query, in total and per upstream (RFC 9520 section 3.1). */
const MAX_ATTEMPTS = 6;
const MAX_ATTEMPTS_PER_UPSTREAM = 3;
/** Minimum delay before retransmitting to the same upstream. */
const MIN_RETRY_MS = 250;

export interface Candidate<T> {
  readonly upstream: T;
  /** How long to wait for this upstream before also querying the next upstream. */
  readonly hedgeDelayMs: number;
}

/**
 * Schedules hedged requests. The best upstream is queried immediately. If an upstream fails or is slower than usual,
 * the next upstream is queried too. If no upstream responds, the queries are resent. Callers pass the monotonic time.
 */
export class Hedge<T> {
  readonly #candidates: readonly Candidate<T>[];
  readonly #failed = new Set<T>();
  readonly #waitingFor = new Set<T>();
  readonly #attemptsByUpstream = new Map<T, number>();
  readonly #deadline: number;
  #attemptCount = 0;
  #dueAt: number;

  /** `candidates` are in order of preference. `deadline` is the time at which the query fails. */
  constructor(candidates: readonly Candidate<T>[], now: number, deadline: number) {
    this.#candidates = candidates;
    this.#deadline = deadline;
    this.#dueAt = now;
  }

  /** Returns the upstream to query now, if any. */
  due(now: number): T | undefined {
    if (now < this.#dueAt || this.isOver(now)) return undefined;
    const next = this.#selectNextCandidate();
    if (next === undefined) return undefined;
    const round = Math.floor(this.#attemptCount / this.#candidates.length);
    this.#attemptCount++;
    this.#countAttempt(next.upstream);
    this.#waitingFor.add(next.upstream);
    const hasTriedAll = this.#attemptCount >= this.#usableCandidates().length;
    const wait = next.hedgeDelayMs * 2 ** round;
    this.#dueAt = now + (hasTriedAll ? Math.max(MIN_RETRY_MS, wait) : wait);
    return next.upstream;
  }

  /** Counts a retry with different query options. Returns false if the upstream has no attempts left. */
  countRetry(upstream: T): boolean {
    const canRetry = this.#hasAttemptsLeft(upstream);
    if (canRetry) this.#countAttempt(upstream);
    return canRetry;
  }

  /** Excludes a failed upstream from this query and lets the next upstream be queried immediately. */
  lost(upstream: T, now: number): void {
    this.#failed.add(upstream);
    this.#waitingFor.delete(upstream);
    this.#dueAt = Math.min(this.#dueAt, now);
  }

  /** Returns true if the deadline has passed or no upstream can still respond. */
  isOver(now: number): boolean {
    return now >= this.#deadline || (this.#waitingFor.size === 0 && this.#selectNextCandidate() === undefined);
  }

  /** Returns the time of the next attempt or the deadline, whichever is first. */
  wakeAt(): number {
    return this.#selectNextCandidate() === undefined ? this.#deadline : Math.min(this.#dueAt, this.#deadline);
  }

  /** Returns the upstreams with outstanding requests. */
  waitingFor(): readonly T[] {
    return [...this.#waitingFor];
  }

  #selectNextCandidate(): Candidate<T> | undefined {
    const usable = this.#usableCandidates();
    if (usable.length === 0 || this.#attemptCount >= MAX_ATTEMPTS) return undefined;
    const untried = usable.find(({ upstream }) => !this.#waitingFor.has(upstream));
    const retryable = usable.filter(({ upstream }) => this.#hasAttemptsLeft(upstream));
    return untried ?? retryable[this.#attemptCount % retryable.length];
  }

  #hasAttemptsLeft(upstream: T): boolean {
    return (this.#attemptsByUpstream.get(upstream) ?? 0) < MAX_ATTEMPTS_PER_UPSTREAM;
  }

  #countAttempt(upstream: T): void {
    this.#attemptsByUpstream.set(upstream, (this.#attemptsByUpstream.get(upstream) ?? 0) + 1);
  }

  #usableCandidates(): readonly Candidate<T>[] {
    return this.#candidates.filter(({ upstream }) => !this.#failed.has(upstream));
  }
}
