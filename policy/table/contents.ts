import type { Member } from "./member.ts";
import { ACCEPT, type Chain, type ElementChanges, type Entry, type TableChange, type TableSet } from "./objects.ts";

/** The elements of one set. An element exists while at least one workload or policy requires it. */
class Elements {
  references = 0;
  /** The verdicts that are required for each key. Most keys have one, which is stored without an array. */
  readonly #verdicts = new Map<string, string | string[]>();
  /** The verdict that each changed key has in the kernel. Undefined until the set itself is in the kernel. */
  #applied: Map<string, string | undefined> | undefined;

  constructor(readonly set: TableSet) {}

  add(key: string, verdict: string): void {
    const present = this.#touch(key);
    this.#verdicts.set(key, present === undefined ? verdict : [present, verdict].flat().sort());
  }

  remove(key: string, verdict: string): void {
    const present = this.#touch(key);
    if (!Array.isArray(present) || present.length === 1) this.#verdicts.delete(key);
    else present.splice(present.indexOf(verdict), 1);
  }

  /** Returns the changes since the last call, or all elements. */
  takeChanges(isComplete: boolean): ElementChanges {
    const removed: string[] = [];
    const added: [string, string][] = [];
    const applied = isComplete ? undefined : this.#applied;
    for (const key of (applied ?? this.#verdicts).keys()) {
      const [before, after] = [applied?.get(key), this.#verdictOf(key)];
      if (before === after) continue;
      if (before !== undefined) removed.push(key);
      if (after !== undefined) added.push([key, after]);
    }
    if (this.#applied?.size !== 0) this.#applied = new Map();
    return { set: this.set, removed, added };
  }

  #verdictOf(key: string): string | undefined {
    const present = this.#verdicts.get(key);
    return Array.isArray(present) ? present[0] : present;
  }

  #touch(key: string): string | string[] | undefined {
    if (this.#applied?.has(key) === false) this.#applied.set(key, this.#verdictOf(key));
    return this.#verdicts.get(key);
  }
}

/** The desired contents of the table. Chains and sets exist while something refers to them. */
export class TableContents {
  readonly #chains = new Map<string, { readonly chain: Chain; references: number }>();
  readonly #sets = new Map<string, Elements>();
  /** The sets whose elements derive from all workloads, and are up to date. */
  readonly #derived = new Set<Elements>();
  readonly #members = new Set<Member>();
  #appliedChains = new Set<string>();
  #appliedSets = new Set<string>();

  addMember(member: Member): void {
    this.#members.add(member);
    for (const elements of this.#derived) addKeys(elements, member);
  }

  removeMember(member: Member): void {
    this.#members.delete(member);
    for (const elements of this.#derived) {
      for (const key of elements.set.keysOf?.(member) ?? []) elements.remove(key, ACCEPT);
    }
  }

  replaceEntries(before: readonly Entry[], after: readonly Entry[]): void {
    for (const { set, key, chain } of after) {
      if (chain !== undefined) this.retainChain(chain);
      this.#retainSet(set).add(key, chain?.name ?? ACCEPT);
    }
    for (const { set, key, chain } of before) {
      this.#releaseSet(set)?.remove(key, chain?.name ?? ACCEPT);
      if (chain !== undefined) this.#releaseChain(chain);
    }
  }

  retainChain(chain: Chain): void {
    const held = this.#chains.get(chain.name) ?? { chain, references: 0 };
    if (held.references++ > 0) return;
    this.#chains.set(chain.name, held);
    for (const statement of chain.rules.flat()) {
      if (statement.chain !== undefined) this.retainChain(statement.chain);
      if (statement.set !== undefined) this.#retainSet(statement.set);
    }
  }

  /** Removes the unused sets and fills the new ones. Must finish before {@link takeChange}. Yields after each set. */
  *settle(): Generator<void, void> {
    for (const [name, elements] of this.#sets) {
      if (elements.references === 0) {
        this.#sets.delete(name);
        this.#derived.delete(elements);
      } else if (elements.set.keysOf !== undefined && !this.#derived.has(elements)) {
        for (const member of this.#members) addKeys(elements, member);
        this.#derived.add(elements);
        yield;
      }
    }
  }

  /** Returns the changes since the last call. With `isComplete`, returns the changes that fill an empty table. */
  takeChange(isComplete: boolean): TableChange {
    const chainsBefore = isComplete ? new Set<string>() : this.#appliedChains;
    const setsBefore = isComplete ? new Set<string>() : this.#appliedSets;
    this.#appliedChains = new Set(this.#chains.keys());
    this.#appliedSets = new Set(this.#sets.keys());
    const sets = [...this.#sets.values()];
    return {
      addedSets: sets.map(({ set }) => set).filter(({ name }) => !setsBefore.has(name)),
      addedChains: [...this.#chains.values()].map(({ chain }) => chain).filter(({ name }) => !chainsBefore.has(name)),
      elements: sets
        .map((elements) => elements.takeChanges(isComplete))
        .filter(({ added, removed }) => added.length + removed.length > 0),
      removedChains: [...chainsBefore.difference(this.#appliedChains)],
      removedSets: [...setsBefore.difference(this.#appliedSets)],
    };
  }

  #releaseChain({ name }: Chain): void {
    const held = this.#chains.get(name);
    if (held === undefined || --held.references > 0) return;
    this.#chains.delete(name);
    for (const statement of held.chain.rules.flat()) {
      if (statement.chain !== undefined) this.#releaseChain(statement.chain);
      if (statement.set !== undefined) this.#releaseSet(statement.set);
    }
  }

  #retainSet(set: TableSet): Elements {
    const elements = this.#sets.get(set.name) ?? new Elements(set);
    this.#sets.set(set.name, elements);
    elements.references++;
    return elements;
  }

  #releaseSet({ name }: TableSet): Elements | undefined {
    const elements = this.#sets.get(name);
    if (elements !== undefined) elements.references--;
    return elements;
  }
}

function addKeys(elements: Elements, member: Member): void {
  const keys = elements.set.keysOf?.(member);
  if (keys !== undefined) for (const key of keys) elements.add(key, ACCEPT);
}
