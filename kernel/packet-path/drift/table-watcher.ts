import type { Nftables, NftWatch } from "../../nft/nftables.ts";

/**
 * The watch is suspended during a transaction with at least this many elements, because the kernel sends one
 * notification per element.
 */
const MIN_UNWATCHED_ELEMENTS = 1000;

/** Detects changes that other programs make to a table. Ignores other tables. */
export class TableWatcher {
  #epoch = 0;
  #watch: NftWatch | undefined;
  /** The last ruleset generation that has been accounted for. */
  #lastGeneration: number | undefined;

  constructor(
    private readonly nftables: Nftables,
    private readonly family: string,
    private readonly table: string,
  ) {}

  /**
   * Returns the epoch, a number that increases whenever another program changes the table. The epoch can also increase
   * without such a change.
   */
  epoch(): number {
    const isNew = this.#watch === undefined;
    this.#watch ??= this.nftables.watch(this.family, this.table);
    const generation = this.nftables.generation();
    const isTouched = isNew ? generation !== this.#lastGeneration : this.#watch.changed()?.length !== 0;
    if (isTouched) this.#epoch++;
    this.#lastGeneration = generation;
    return this.#epoch;
  }

  /**
   * Runs one of the agent's own transactions. If the kernel commits the transaction but its reply is lost, `action`
   * throws and the epoch advances.
   */
  change(elements: number, action: () => void): void {
    this.epoch();
    const before = this.#lastGeneration ?? 0;
    if (elements >= MIN_UNWATCHED_ELEMENTS) this.close();
    action();
    const after = this.nftables.generation();
    const foreign = this.#watch?.changed()?.filter((generation) => generation !== after) ?? [];
    if (after - before > 1 || foreign.length > 0) this.#epoch++;
    this.#lastGeneration = after;
  }

  close(): void {
    this.#watch?.close();
    this.#watch = undefined;
  }
}
