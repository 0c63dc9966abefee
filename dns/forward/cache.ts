import type { Answer } from "./answer.ts";
import { type Question, questionKey } from "./question.ts";

/** How long an answer is cached beyond its time, for when no upstream answers, seconds (RFC 8767 section 5: one to
 *  three days). */
const MAX_STALE = 86_400;
/** Bytes that an entry takes beside its content, about: objects, keys, its place in the workers' table. */
const ENTRY_BYTES = 700;
const RECORD_BYTES = 64;
/** A cached answer is refreshed when so much of its time has passed and it was used so often. */
const PREFETCH = { share: 0.9, uses: 3, leastSeconds: 5 } as const;

/** Where fresh answers are put too, so that workers can give them. */
export interface AnswerTable {
  /** `bornSeconds`: when it came, seconds of the monotonic clock. */
  putAnswer(question: Question, answer: Answer, bornSeconds: number): void;
  removeAnswer(question: Question): void;
  /** How often workers gave the answer since the last time that this was asked. */
  takeUses(question: Question): number;
}

/** A cached answer. */
export interface CachedAnswer {
  readonly question: Question;
  readonly answer: Answer;
  /** The upstream that gave it, human-readable. */
  readonly from: string;
  readonly bornSeconds: number;
  readonly bytes: number;
  uses: number;
}

/** What is found for a question: `expired` answers are for when there is nothing better. */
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

/** Answers of others, for as long as these allow, within a bound of bytes. When it is full, the oldest that wasn't used
 *  since it was last looked at goes. Pure: given the monotonic time in whole seconds. */
export class AnswerCache {
  readonly #limit: number;
  readonly #table: AnswerTable;
  readonly #entries = new Map<string, CachedAnswer>();
  /** Keys by the second in which they are due to be refreshed. */
  readonly #dueAt = new Map<number, Set<string>>();
  #dueUntil: number | undefined;
  #bytes = 0;
  #evicted = 0;

  /** `limit`: bytes. */
  constructor(limit: number, table: AnswerTable) {
    this.#limit = limit;
    this.#table = table;
  }

  get(question: Question, now: number): CacheHit | undefined {
    const key = questionKey(question);
    const cached = this.#entries.get(key);
    if (cached === undefined) return undefined;
    const ageSeconds = now - cached.bornSeconds;
    const expired = ageSeconds >= cached.answer.lifetime;
    if (ageSeconds >= cached.answer.lifetime + MAX_STALE) {
      this.#forget(key, cached);
      return undefined;
    }
    cached.uses++;
    return { cached, ageSeconds, expired };
  }

  /** Keeps an answer instead of the one before; one that may not be cached only takes that away. */
  put(question: Question, answer: Answer, from: string, now: number): void {
    const key = questionKey(question);
    const before = this.#entries.get(key);
    if (before !== undefined) this.#forget(key, before);
    const bytes = ENTRY_BYTES + 2 * (answer.body.length + question.name.length) + RECORD_BYTES * answer.records.length;
    if (answer.lifetime === 0 || bytes > this.#limit) return;
    this.#entries.set(key, { question, answer, from, bornSeconds: now, bytes, uses: 0 });
    this.#bytes += bytes;
    this.#table.putAnswer(question, answer, now);
    if (answer.lifetime >= PREFETCH.leastSeconds) this.#remind(key, now + Math.floor(answer.lifetime * PREFETCH.share));
    this.#evict();
  }

  /** Questions that were asked often and whose answers will soon be stale. */
  takeDue(now: number): readonly Question[] {
    const due: Question[] = [];
    for (let second = this.#dueUntil ?? now; second <= now; second++) {
      for (const key of this.#dueAt.get(second) ?? []) {
        const cached = this.#entries.get(key);
        if (cached === undefined || dueSecond(cached) > now) continue;
        if (this.#usesOf(cached) >= PREFETCH.uses) due.push(cached.question);
      }
      this.#dueAt.delete(second);
    }
    this.#dueUntil = now + 1;
    return due;
  }

  clear(): void {
    for (const [key, cached] of this.#entries) this.#forget(key, cached);
    this.#dueAt.clear();
  }

  status(): CacheStatus {
    return { entries: this.#entries.size, bytes: this.#bytes, evicted: this.#evicted };
  }

  #remind(key: string, second: number): void {
    const keys = this.#dueAt.get(second);
    if (keys === undefined) this.#dueAt.set(second, new Set([key]));
    else keys.add(key);
  }

  #usesOf(cached: CachedAnswer): number {
    cached.uses += this.#table.takeUses(cached.question);
    return cached.uses;
  }

  #evict(): void {
    for (const [key, cached] of this.#entries) {
      if (this.#bytes <= this.#limit) return;
      if (this.#usesOf(cached) > 0) {
        cached.uses = 0;
        this.#entries.delete(key);
        this.#entries.set(key, cached);
      } else {
        this.#forget(key, cached);
        this.#evicted++;
      }
    }
  }

  #forget(key: string, cached: CachedAnswer): void {
    this.#entries.delete(key);
    this.#bytes -= cached.bytes;
    this.#table.removeAnswer(cached.question);
  }
}

function dueSecond({ bornSeconds, answer }: CachedAnswer): number {
  return bornSeconds + Math.floor(answer.lifetime * PREFETCH.share);
}
