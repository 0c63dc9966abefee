import { type Changes, type Entry, NO_CHANGES, type Replacement } from "../lib/collections/delta.ts";
import { TrieMap } from "../lib/collections/trie.ts";

export interface TableRules<F, V> {
  /** Selects the visible value for a key, if any. Must be deterministic and independent of the candidates' order. */
  readonly choose: (candidates: readonly F[], key: string) => V | undefined;
  readonly same: (a: V, b: V) => boolean;
  /** The fact that was chosen. */
  readonly factOf: (shown: V) => F;
}

/**
 * Holds each owner's facts of one kind, and the visible value for each key. Changed keys are marked dirty and evaluated
 * once per batch, so the cost is proportional to the number of dirty keys.
 */
export class Table<F extends { readonly owner: string }, V> {
  readonly #rules: TableRules<F, V>;
  /** Each owner's fact, by key. To save memory, a key has no entry if it has only one fact and that fact is visible. */
  readonly #candidates = new Map<string, readonly F[]>();
  readonly #dirty = new Set<string>();
  #shown = TrieMap.empty<V>();

  constructor(rules: TableRules<F, V>) {
    this.#rules = rules;
  }

  get shown(): TrieMap<V> {
    return this.#shown;
  }

  /** Adds or replaces the owner's fact. */
  put(key: string, fact: F): void {
    const before = this.candidates(key);
    this.#replace(key, before.length === 0 ? [fact] : [...before.filter(({ owner }) => owner !== fact.owner), fact]);
  }

  drop(key: string, owner: string): void {
    this.#replace(
      key,
      this.candidates(key).filter((fact) => fact.owner !== owner),
    );
  }

  #replace(key: string, facts: readonly F[]): void {
    if (facts.length === 0 && this.candidates(key).length === 0) return;
    this.#candidates.set(key, facts);
    this.#dirty.add(key);
  }

  candidates(key: string): readonly F[] {
    const listed = this.#candidates.get(key);
    if (listed !== undefined) return listed;
    const shown = this.#shown.get(key);
    return shown === undefined ? [] : [this.#rules.factOf(shown)];
  }

  touchAll(): void {
    for (const key of [...this.#candidates.keys(), ...this.#shown.keys()]) this.#dirty.add(key);
  }

  /** Marks a key dirty because of a change outside this table. */
  touch(key: string): void {
    this.#dirty.add(key);
  }

  /** Evaluates the dirty keys and builds the next snapshot. */
  settle(): Changes<V> {
    if (this.#dirty.size === 0) return NO_CHANGES;
    const added: Entry<V>[] = [];
    const changed: Replacement<V>[] = [];
    const removed: Entry<V>[] = [];
    for (const key of this.#dirty) {
      const before = this.#shown.get(key);
      const candidates = this.candidates(key);
      const after = this.#rules.choose(candidates, key);
      const chosen = after === undefined ? undefined : this.#rules.factOf(after);
      if (candidates.length <= 1 && candidates[0] === chosen) this.#candidates.delete(key);
      else this.#candidates.set(key, candidates);
      if (after === undefined) {
        if (before === undefined) continue;
        this.#shown = this.#shown.without(key);
        removed.push({ key, value: before });
      } else if (before === undefined) {
        this.#shown = this.#shown.with(key, after);
        added.push({ key, value: after });
      } else if (!this.#rules.same(before, after)) {
        this.#shown = this.#shown.with(key, after);
        changed.push({ key, before, after });
      }
    }
    this.#dirty.clear();
    return { added, changed, removed };
  }
}
