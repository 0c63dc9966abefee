import type { Request } from "../kernel/netlink.ts";
import type { Nftables } from "../kernel/nft/nftables.ts";
import { TableWatcher } from "../kernel/nft/table-watcher.ts";
import type { Clock } from "../lib/clock.ts";
import { runSliced } from "../lib/time-slice.ts";
import type { Workload } from "./model.ts";
import { type CompilerInput, TableCompiler } from "./table/compiler.ts";
import { encode, encodeChange, encodeClearing } from "./table/encode.ts";
import { POLICY_TABLE, type TableChange } from "./table/objects.ts";
import type { Site } from "./table/site.ts";

export interface PolicyTableOptions {
  readonly nftables: Nftables;
  readonly clock: Clock;
}

export interface AppliedChange {
  readonly change: TableChange;
  /** True if the change replaced all contents of the table. */
  readonly isRebuilt: boolean;
  /** True if another program had changed or removed the table. */
  readonly isRepair: boolean;
}

/** Keeps the kernel's policy table equal to the compiled policies. Each change is one atomic transaction. */
export class PolicyTable {
  readonly #options: PolicyTableOptions;
  readonly #watcher: TableWatcher;
  #compiler: TableCompiler | undefined;
  /** The watcher's epoch at which the kernel had the compiled contents. Undefined if the contents are unknown. */
  #epoch: number | undefined;

  constructor(options: PolicyTableOptions) {
    this.#options = options;
    this.#watcher = new TableWatcher(options.nftables, POLICY_TABLE);
  }

  /** Calls must not overlap. If a call fails, the kernel keeps its previous table and the next call rebuilds it. */
  async apply(site: Site, input: CompilerInput): Promise<AppliedChange> {
    const { clock } = this.#options;
    const isRepair = this.hasDrift();
    const previous = this.#compiler?.site === site ? this.#compiler : undefined;
    const compiler = previous ?? new TableCompiler(site);
    const isRebuilt = previous === undefined || this.#epoch === undefined || isRepair;
    const epoch = this.#epoch;
    this.#epoch = undefined;
    this.#compiler = undefined;
    await runSliced(compiler.update(input), clock);
    this.#compiler = compiler;
    const change = compiler.takeChange(isRebuilt);
    const requests = await runSliced(encodeChange(change), clock);
    // A foreign change during the computation leaves the epoch behind, which causes a repair.
    const nextEpoch = isRebuilt ? this.#watcher.epoch() : epoch;
    const size = change.elements.reduce((sum, { added, removed }) => sum + added.length + removed.length, 0);
    if (isRebuilt) this.#rebuild(change, requests);
    else if (requests.length > 0) this.#commit(requests, size + requests.length);
    this.#epoch = nextEpoch;
    return { change, isRebuilt, isRepair };
  }

  /** Returns true if another program has changed the table since the last successful {@link apply}. */
  hasDrift(): boolean {
    return this.#epoch !== undefined && this.#watcher.epoch() !== this.#epoch;
  }

  listUnenforced(): Workload[] {
    return this.#compiler?.listUnenforced() ?? [];
  }

  remove(): void {
    this.#epoch = undefined;
    const { nftables } = this.#options;
    if (nftables.outline("inet", POLICY_TABLE) !== undefined) nftables.run([`delete table inet ${POLICY_TABLE}`]);
  }

  /** Leaves the table in the kernel. */
  close(): void {
    this.#watcher.close();
  }

  #rebuild({ addedSets }: TableChange, requests: readonly Request[]): void {
    const outline = this.#options.nftables.outline("inet", POLICY_TABLE);
    const create = () => encode([`add table inet ${POLICY_TABLE}`]);
    if (outline !== undefined && !outline.dormant) {
      try {
        this.#commit([...encodeClearing(outline, addedSets), ...requests]);
        return;
      } catch {
        // Foreign objects can prevent the clearing. Replacing the table loses only the denial counts.
      }
    }
    const removal = outline === undefined ? [] : encode([`delete table inet ${POLICY_TABLE}`]);
    this.#commit([...removal, ...create(), ...requests]);
  }

  #commit(requests: readonly Request[], size = Number.POSITIVE_INFINITY): void {
    this.#watcher.change(size, () => this.#options.nftables.transaction(requests));
  }
}
