import type { Clock } from "../../lib/clock.ts";
import { diagnose } from "./diagnose.ts";
import type { Finding } from "./finding.ts";
import type { DiagnosisRule } from "./rule.ts";

/** Lifetime of cached findings. */
const CACHE_TTL_MS = 500;

/** Caches the node's findings and tracks when each was first detected. */
export class FindingTracker {
  readonly #observe: () => object;
  readonly #rules: readonly DiagnosisRule<object>[];
  readonly #clock: Clock;
  #since = new Map<string, number>();
  #findings: readonly Finding[] = [];
  #observations: object | undefined;
  #all: readonly Finding[] | undefined;
  #cachedAt = Number.NEGATIVE_INFINITY;

  constructor(observe: () => object, clock: Clock, rules: readonly DiagnosisRule<object>[]) {
    this.#rules = rules;
    this.#observe = observe;
    this.#clock = clock;
  }

  /** Invalidates the cache after a known change. */
  expire(): void {
    this.#cachedAt = Number.NEGATIVE_INFINITY;
  }

  /** The findings of the last evaluation. */
  get latest(): readonly Finding[] {
    return this.#findings;
  }

  /** Like {@link findings}, without the limit for each kind. Only listed findings have a tracked age. */
  all(): readonly Finding[] {
    if (this.findings().length === 0) return [];
    const sinceOf = (kind: string, object: string): number => this.#since.get(`${kind} ${object}`) ?? this.#clock.now();
    this.#all ??= diagnose(this.#observations ?? {}, sinceOf, this.#rules, Number.POSITIVE_INFINITY);
    return this.#all;
  }

  /** Returns the current findings for lists, most severe first. */
  findings(): readonly Finding[] {
    const now = this.#clock.monotonic();
    if (now - this.#cachedAt < CACHE_TTL_MS) return this.#findings;
    this.#cachedAt = now;
    const since = new Map<string, number>();
    this.#observations = this.#observe();
    this.#all = undefined;
    this.#findings = diagnose(
      this.#observations,
      (kind, object) => {
        const key = `${kind} ${object}`;
        const first = this.#since.get(key) ?? this.#clock.now();
        since.set(key, first);
        return first;
      },
      this.#rules,
    );
    this.#since = since;
    return this.#findings;
  }
}
