import type { NftDigest, NftOutline } from "./nftables.ts";

/**
 * Remembers the rules of chains that other processes have written. The kernel does not return a rule's text, so the
 * first rules that are seen under a label are taken as correct. A chain's label consists of its name, the comments of
 * its rules, and its revision marker, which is an empty chain named `NAME.REVISION`.
 */
export class ChainLedger {
  /** The digests of the rules, by label. */
  #known = new Map<string, string | undefined>();
  #previous: NftDigest | undefined;

  /** Marks the chains that have a known label, but other rules. */
  review(outline: NftOutline | undefined, digest: NftDigest | undefined): NftOutline | undefined {
    const [before, previous] = [this.#known, this.#previous];
    this.clear();
    if (outline === undefined || digest === undefined) return outline;
    this.#previous = digest;
    // A shared chain is deleted with its last user. The next user may encode the same rules differently (batch.ts).
    const isRecreated = (name: string): boolean =>
      previous?.tableHandle === digest.tableHandle && previous.chainHandles.get(name) !== digest.chainHandles.get(name);
    const markers = Map.groupBy(
      outline.chains.flatMap(({ name, rules }) => (rules.length === 0 ? name : [])),
      (name) => name.replace(/\.[^.]*$/, ""),
    );
    const chains = outline.chains.map((chain) => {
      const label = JSON.stringify([chain.name, chain.rules, markers.get(chain.name)]);
      const found = digest.rules.get(chain.name);
      const expected = isRecreated(chain.name) ? found : (before.get(label) ?? found);
      this.#known.set(label, expected);
      return found === expected ? chain : { ...chain, isAltered: true };
    });
    return { ...outline, chains };
  }

  clear(): void {
    this.#known = new Map();
    this.#previous = undefined;
  }
}
