import { ACCEPT } from "../../kernel/packet-path/rules/raw-elements.ts";
import { IndexedKeys } from "../../lib/collections/indexed-keys.ts";
import type { Member } from "./member.ts";
import {
  type Chain,
  type ElementChanges,
  type Entry,
  formatRules,
  type TableChange,
  type TableSet,
} from "./objects.ts";
import { ANY_TERM } from "./terms.ts";

/** The elements of one set. An element exists while at least one workload or policy requires it. */
class Elements {
  references = 0;
  /** True once a set whose elements derive from all workloads has those elements. */
  isFilled = false;
  /** The verdicts that are required for each key. Most keys have one, which is stored without an array. */
  readonly #verdicts = new Map<string, string | string[]>();
  /** The verdict that each changed key has in the kernel. Undefined until the set itself is in the kernel. */
  #applied: Map<string, string | undefined> | undefined;

  constructor(readonly set: TableSet) {}

  add(key: string, verdict: string): void {
    const present = this.#touch(key);
    if (present === undefined) this.#verdicts.set(key, verdict);
    else if (Array.isArray(present)) insertSorted(present, verdict);
    else this.#verdicts.set(key, present < verdict ? [present, verdict] : [verdict, present]);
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
  readonly #chains = new Map<string, { chain: Chain; references: number }>();
  readonly #sets = new Map<string, Elements>();
  /** The filled sets and the workloads, by term. */
  readonly #derived = new IndexedKeys<Elements>();
  readonly #members = new IndexedKeys<Member>();
  readonly #redefinedChains = new Set<string>();
  #appliedChains = new Set<string>();
  #appliedSets = new Set<string>();

  addMember(member: Member): void {
    for (const term of member.terms) {
      this.#members.add(term, member);
      for (const elements of this.#derived.at(term)) addKeys(elements, member);
    }
  }

  removeMember(member: Member): void {
    for (const term of member.terms) {
      this.#members.delete(term, member);
      for (const elements of this.#derived.at(term)) {
        for (const key of elements.set.keysOf?.(member) ?? []) elements.remove(key, ACCEPT);
      }
    }
  }

  listMembers(term: string): IteratorObject<Member> {
    return this.#members.at(term);
  }

  replaceEntries(before: readonly Entry[], after: readonly Entry[]): void {
    if (before.length === after.length && before.every((entry, at) => isSameEntry(entry, after[at]))) return;
    for (const { set, key, chain } of after) {
      if (chain !== undefined) this.#retainChain(chain);
      this.#retainSet(set).add(key, chain?.name ?? ACCEPT);
    }
    for (const { set, key, chain } of before) {
      this.#releaseSet(set)?.remove(key, chain?.name ?? ACCEPT);
      if (chain !== undefined) this.#releaseChain(chain);
    }
  }

  /**
   * Replaces the chains that exist without an element. These chains and their targets have fixed names, so the chains
   * of workloads stay valid when their rules change.
   */
  replaceFixedChains(before: readonly Chain[], after: readonly Chain[]): void {
    for (const chain of after) this.#redefineChain(chain);
    for (const chain of after) this.#retainChain(chain);
    for (const chain of before) this.#releaseChain(chain);
  }

  /** Removes the unused sets and fills the new ones. Must finish before {@link takeChange}. Yields after each set. */
  *settle(): Generator<void, void> {
    for (const [name, elements] of this.#sets) {
      const { keysOf, terms = [ANY_TERM] } = elements.set;
      if (elements.references === 0) {
        this.#sets.delete(name);
        for (const term of terms) this.#derived.delete(term, elements);
      } else if (keysOf !== undefined && !elements.isFilled) {
        for (const term of terms) {
          for (const member of this.#members.at(term)) addKeys(elements, member);
          this.#derived.add(term, elements);
        }
        elements.isFilled = true;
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
    const chains = [...this.#chains.values()].map(({ chain }) => chain);
    const refilledChains = chains.filter(({ name }) => this.#redefinedChains.has(name) && chainsBefore.has(name));
    this.#redefinedChains.clear();
    return {
      addedSets: sets.map(({ set }) => set).filter(({ name }) => !setsBefore.has(name)),
      addedChains: chains.filter(({ name }) => !chainsBefore.has(name)),
      refilledChains,
      elements: sets
        .map((elements) => elements.takeChanges(isComplete))
        .filter(({ added, removed }) => added.length + removed.length > 0),
      removedChains: [...chainsBefore.difference(this.#appliedChains)],
      removedSets: [...setsBefore.difference(this.#appliedSets)],
    };
  }

  #redefineChain(chain: Chain): void {
    for (const statement of chain.rules.flat()) if (statement.chain !== undefined) this.#redefineChain(statement.chain);
    const held = this.#chains.get(chain.name);
    if (held === undefined || formatRules(held.chain.rules) === formatRules(chain.rules)) return;
    this.#retainTargets(chain);
    this.#releaseTargets(held.chain);
    held.chain = chain;
    this.#redefinedChains.add(chain.name);
  }

  #retainChain(chain: Chain): void {
    const held = this.#chains.get(chain.name) ?? { chain, references: 0 };
    if (held.references++ > 0) return;
    this.#chains.set(chain.name, held);
    this.#retainTargets(chain);
  }

  #releaseChain({ name }: Chain): void {
    const held = this.#chains.get(name);
    if (held === undefined || --held.references > 0) return;
    this.#chains.delete(name);
    this.#releaseTargets(held.chain);
  }

  #retainTargets({ rules }: Chain): void {
    for (const { chain, set } of rules.flat()) {
      if (chain !== undefined) this.#retainChain(chain);
      if (set !== undefined) this.#retainSet(set);
    }
  }

  #releaseTargets({ rules }: Chain): void {
    for (const { chain, set } of rules.flat()) {
      if (chain !== undefined) this.#releaseChain(chain);
      if (set !== undefined) this.#releaseSet(set);
    }
  }

  #retainSet(set: TableSet): Elements {
    const elements = this.#sets.getOrInsertComputed(set.name, () => new Elements(set));
    elements.references++;
    return elements;
  }

  #releaseSet({ name }: TableSet): Elements | undefined {
    const elements = this.#sets.get(name);
    if (elements !== undefined) elements.references--;
    return elements;
  }
}

/** Every local workload can require the same key, so sorting the list again each time would be slow. */
function insertSorted(verdicts: string[], verdict: string): void {
  const at = verdicts.findLastIndex((each) => each <= verdict);
  verdicts.splice(at + 1, 0, verdict);
}

function isSameEntry({ set, key, chain }: Entry, other: Entry | undefined): boolean {
  return set === other?.set && key === other.key && chain?.name === other.chain?.name;
}

function addKeys(elements: Elements, member: Member): void {
  const keys = elements.set.keysOf?.(member);
  if (keys !== undefined) for (const key of keys) elements.add(key, ACCEPT);
}
