import type { NftDigest, NftOutline } from "./nftables.ts";

/**
 * Remembers the rules of chains that other processes have written. The kernel does not return a rule's text, so the
 * first rules that are seen under a label are taken as correct. A chain's label consists of its name, the comments of
 * its rules, and its revision marker, which is an empty chain named `NAME.REVISION`.
 */
export class ChainLedger {
  /** The digests of the rules, by label. */
  #known = new Map<string, string | undefined>();

  /** Marks the chains that have a known label, but other rules. */
  review(outline: NftOutline | undefined, digest: NftDigest | undefined): NftOutline | undefined {
    const before = this.#known;
    this.clear();
    if (outline === undefined || digest === undefined) return outline;
    const markers = Map.groupBy(
      outline.chains.flatMap(({ name, rules }) => (rules.length === 0 ? name : [])),
      (name) => name.replace(/\.[^.]*$/, ""),
    );
    const chains = outline.chains.map((chain) => {
      const label = JSON.stringify([chain.name, chain.rules, markers.get(chain.name)]);
      const found = digest.rules.get(chain.name);
      const expected = before.get(label) ?? found;
      this.#known.set(label, expected);
      return found === expected ? chain : { ...chain, isAltered: true };
    });
    return { ...outline, chains };
  }

  clear(): void {
    this.#known = new Map();
  }
}
