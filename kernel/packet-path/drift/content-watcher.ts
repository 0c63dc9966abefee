import { memoLast } from "../../../lib/collections/memo.ts";
import type { Nftables } from "../../nft/nftables.ts";

/** Like `TableWatcher`, but compares the table's contents after each change of the ruleset. Needs no socket. */
export class ContentWatcher {
  readonly #fingerprintAt = memoLast((_generation: number) => this.#read());
  #epoch = 0;
  #known: string | undefined;

  constructor(
    private readonly nftables: Nftables,
    private readonly family: string,
    private readonly table: string,
    private readonly ignoredSets: readonly string[],
  ) {}

  epoch(): number {
    const current = this.fingerprint();
    if (current !== this.#known) this.#epoch++;
    this.#known = current;
    return this.#epoch;
  }

  change(_elements: number, action: () => void): void {
    this.epoch();
    action();
    this.#known = this.fingerprint();
  }

  close(): void {}

  /** Returns undefined if the table is missing. */
  fingerprint(): string | undefined {
    return this.#fingerprintAt(this.nftables.generation());
  }

  #read(): string | undefined {
    const { nftables, family, table, ignoredSets } = this;
    const digest = nftables.digest(family, table);
    if (digest === undefined) return undefined;
    const elements = digest.staticSets
      .filter((set) => !ignoredSets.includes(set))
      .map((set) => (nftables.rawElements(family, table, set) ?? []).map(({ key, data }) => `${key} ${data}`).sort());
    return Bun.hash(JSON.stringify([digest.frame, [...digest.rules], elements])).toString(16);
  }
}
