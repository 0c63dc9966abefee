import { type Changes, type Entry, NO_CHANGES, type Replacement } from "./delta.ts";
import { TrieMap } from "./trie.ts";

export interface TableRules<F, V> {
  /** What is shown of the facts that the owners have for one key; undefined for nothing. Must depend on nothing but
   *  them and what is handed to it, never on their order. */
  readonly choose: (candidates: Iterable<F>, key: string) => V | undefined;
  readonly same: (a: V, b: V) => boolean;
  /** The fact that was chosen. */
  readonly factOf: (shown: V) => F;
}

/** One kind of facts: for each key what every owner says, and what is shown of it. Keys are noted when something that
 *  matters to them changes, and looked at once, when the batch ends: the cost is that of the keys noted. */
export class Table<F extends { readonly owner: string }, V> {
  readonly #rules: TableRules<F, V>;
  /** By key: the fact of each owner. Most keys have one, which is shown: those aren't here. */
  readonly #candidates = new Map<string, readonly F[]>();
  readonly #dirty = new Set<string>();
  #shown = TrieMap.empty<V>();

  constructor(rules: TableRules<F, V>) {
    this.#rules = rules;
  }

  get shown(): TrieMap<V> {
    return this.#shown;
  }

  /** In the place of what its owner said before. */
  put(key: string, fact: F): void {
    this.replace(key, [...this.candidates(key).filter(({ owner }) => owner !== fact.owner), fact]);
  }

  drop(key: string, owner: string): void {
    this.replace(
      key,
      this.candidates(key).filter((fact) => fact.owner !== owner),
    );
  }

  /** In the place of what all owners said before. */
  replace(key: string, facts: readonly F[]): void {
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

  /** Notes that what is shown for this key may have changed for a reason outside of this table. */
  touch(key: string): void {
    this.#dirty.add(key);
  }

  /** Looks at what was noted, and makes the next snapshot. `onLooked` gets each key that was looked at, with what is
   *  shown of it now. */
  settle(onLooked?: (key: string, shown: V | undefined) => void): Changes<V> {
    if (this.#dirty.size === 0) return NO_CHANGES;
    const added: Entry<V>[] = [];
    const changed: Replacement<V>[] = [];
    const removed: Entry<V>[] = [];
    for (const key of this.#dirty) {
      const before = this.#shown.get(key);
      const candidates = this.candidates(key);
      const after = this.#rules.choose(candidates, key);
      onLooked?.(key, after);
      if (candidates.length === (after === undefined ? 0 : 1)) this.#candidates.delete(key);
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
