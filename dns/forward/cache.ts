import type { Answer } from "./answer.ts";
import { type Question, questionKey } from "./question.ts";

/** Seconds to retain an expired response for upstream outages. RFC 8767 section 5 suggests one to three days. */
const MAX_STALE_SECONDS = 86_400;
/** Estimated overhead per entry for objects, keys and the shared table slot. */
const ENTRY_BYTES = 700;
const RECORD_BYTES = 64;
/**
 * An entry is prefetched (refreshed before it expires) when the fraction `share` of its lifetime has passed, provided
 * that it has at least `uses` hits and a lifetime of at least `leastSeconds`.
 */
const PREFETCH = { share: 0.9, uses: 3, leastSeconds: 5 } as const;

/** The table from which the worker threads answer. It holds a copy of each unexpired response. */
export interface AnswerTable {
  /** `cachedAtSeconds` is the monotonic time at which the response arrived. */
  putAnswer(question: Question, answer: Answer, cachedAtSeconds: number): void;
  removeAnswer(question: Question): void;
  /** Returns and resets the workers' hit count for the question. */
  takeUses(question: Question): number;
}

export interface CachedAnswer {
  readonly question: Question;
  readonly answer: Answer;
  /** The upstream that sent the response. */
  readonly from: string;
  readonly cachedAtSeconds: number;
  readonly bytes: number;
  uses: number;
}

/** A cache lookup result. An expired response is used only as a fallback. */
export interface CacheHit {
  readonly cached: CachedAnswer;
  readonly ageSeconds: number;
  readonly expired: boolean;
}

export interface CacheStatus {
  readonly entries: number;
  readonly bytes: number;
  readonly evicted: number;
}

/** A size-limited response cache with second-chance eviction. Callers pass the monotonic time in whole seconds. */
export class AnswerCache {
  readonly #maxBytes: number;
  readonly #table: AnswerTable;
  readonly #entries = new Map<string, CachedAnswer>();
  /** Keys by prefetch time, in seconds. */
  readonly #prefetchKeysBySecond = new Map<number, Set<string>>();
  #nextPrefetchSecond: number | undefined;
  #bytes = 0;
  #evicted = 0;

  /** `limit` is the capacity in bytes. */
  constructor(limit: number, table: AnswerTable) {
    this.#maxBytes = limit;
    this.#table = table;
  }

  get(question: Question, now: number): CacheHit | undefined {
    const key = questionKey(question);
    const cached = this.#entries.get(key);
    if (cached === undefined) return undefined;
    const ageSeconds = now - cached.cachedAtSeconds;
    const expired = ageSeconds >= cached.answer.lifetime;
    if (ageSeconds >= cached.answer.lifetime + MAX_STALE_SECONDS) {
      this.#removeEntry(key, cached);
      return undefined;
    }
    cached.uses++;
    return { cached, ageSeconds, expired };
  }

  /** Replaces the cached response. An uncacheable response only removes the previous entry. */
  put(question: Question, answer: Answer, from: string, now: number): void {
    const key = questionKey(question);
    const before = this.#entries.get(key);
    if (before !== undefined) this.#removeEntry(key, before);
    const bytes = ENTRY_BYTES + 2 * (answer.body.length + question.name.length) + RECORD_BYTES * answer.records.length;
    if (answer.lifetime === 0 || bytes > this.#maxBytes) return;
    this.#entries.set(key, { question, answer, from, cachedAtSeconds: now, bytes, uses: 0 });
    this.#bytes += bytes;
    this.#table.putAnswer(question, answer, now);
    if (answer.lifetime >= PREFETCH.leastSeconds)
      this.#schedulePrefetch(key, now + Math.floor(answer.lifetime * PREFETCH.share));
    this.#evict();
  }

  /** Returns the popular questions that are due for prefetching. */
  takeDue(now: number): readonly Question[] {
    const due: Question[] = [];
    for (let second = this.#nextPrefetchSecond ?? now; second <= now; second++) {
      for (const key of this.#prefetchKeysBySecond.get(second) ?? []) {
        const cached = this.#entries.get(key);
        if (cached === undefined || computePrefetchTime(cached) > now) continue;
        if (this.#collectHits(cached) >= PREFETCH.uses) due.push(cached.question);
      }
      this.#prefetchKeysBySecond.delete(second);
    }
    this.#nextPrefetchSecond = now + 1;
    return due;
  }

  removeWhere(isOutdated: (cached: CachedAnswer) => boolean): void {
    for (const [key, cached] of this.#entries) if (isOutdated(cached)) this.#removeEntry(key, cached);
  }

  clear(): void {
    for (const [key, cached] of this.#entries) this.#removeEntry(key, cached);
    this.#prefetchKeysBySecond.clear();
  }

  status(): CacheStatus {
    return { entries: this.#entries.size, bytes: this.#bytes, evicted: this.#evicted };
  }

  #schedulePrefetch(key: string, second: number): void {
    this.#prefetchKeysBySecond.getOrInsertComputed(second, () => new Set()).add(key);
  }

  #collectHits(cached: CachedAnswer): number {
    cached.uses += this.#table.takeUses(cached.question);
    return cached.uses;
  }

  #evict(): void {
    for (const [key, cached] of this.#entries) {
      if (this.#bytes <= this.#maxBytes) return;
      if (this.#collectHits(cached) > 0) {
        cached.uses = 0;
        this.#entries.delete(key);
        this.#entries.set(key, cached);
      } else {
        this.#removeEntry(key, cached);
        this.#evicted++;
      }
    }
  }

  #removeEntry(key: string, cached: CachedAnswer): void {
    this.#entries.delete(key);
    this.#bytes -= cached.bytes;
    this.#table.removeAnswer(cached.question);
  }
}

function computePrefetchTime({ cachedAtSeconds, answer }: CachedAnswer): number {
  return cachedAtSeconds + Math.floor(answer.lifetime * PREFETCH.share);
}
