import type { NftDigest, NftOutline } from "../../nft/nftables.ts";

export interface LedgerEntries {
  readonly tableHandle: string;
  /** The handle of each chain and the digest of its correct rules, by label. */
  readonly chains: Record<string, { readonly handle?: string | undefined; readonly rules?: string | undefined }>;
}

/** Keeps ledgers for the next process. Neither method throws. */
export interface LedgerStore {
  read(key: string): LedgerEntries | undefined;
  write(key: string, entries: LedgerEntries | undefined): void;
}

/**
 * Remembers the rules of chains that other processes have written. The kernel does not return a rule's text, so the
 * first rules that are seen under a label are taken as correct. A chain's label consists of its name, the comments of
 * its rules, and its revision marker, which is an empty chain named `NAME.REVISION`.
 */
export class ChainLedger {
  #entries: LedgerEntries | undefined;

  constructor(
    private readonly key: string,
    private readonly store?: LedgerStore,
  ) {
    this.#entries = store?.read(key);
  }

  /** Marks the chains that have a known label, but other rules. */
  review(outline: NftOutline | undefined, digest: NftDigest | undefined): NftOutline | undefined {
    if (outline === undefined || digest === undefined) {
      this.clear();
      return outline;
    }
    const next: LedgerEntries = { tableHandle: digest.tableHandle, chains: {} };
    const markers = Map.groupBy(
      outline.chains.flatMap(({ name, rules }) => (rules.length === 0 ? name : [])),
      (name) => name.replace(/\.[^.]*$/, ""),
    );
    const chains = outline.chains.map((chain) => {
      const label = JSON.stringify([chain.name, chain.rules, markers.get(chain.name)]);
      const [handle, found] = [digest.chainHandles.get(chain.name), digest.rules.get(chain.name)];
      const known = this.#entries?.chains[label];
      // A shared chain is deleted with its last user. The next user may encode the same rules differently.
      const isRecreated = this.#entries?.tableHandle === digest.tableHandle && known?.handle !== handle;
      const rules = isRecreated ? found : (known?.rules ?? found);
      next.chains[label] = { handle, rules };
      return found === rules ? chain : { ...chain, isAltered: true };
    });
    this.#update(next);
    return { ...outline, chains };
  }

  clear(): void {
    this.#update(undefined);
  }

  #update(entries: LedgerEntries | undefined): void {
    if (Bun.deepEquals(entries, this.#entries)) return;
    this.#entries = entries;
    this.store?.write(this.key, entries);
  }
}
