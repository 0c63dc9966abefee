import type { Request } from "../kernel/netlink.ts";
import type { Nftables } from "../kernel/nft/nftables.ts";
import { createProtectedTable, type ProtectedTable, removeTable } from "../kernel/nft/protected-table.ts";
import { TableWatcher } from "../kernel/nft/table-watcher.ts";
import type { Clock } from "../lib/clock.ts";
import { runSliced } from "../lib/time-slice.ts";
import type { Workload } from "./model.ts";
import { type CompilerInput, TableCompiler } from "./table/compiler.ts";
import { encodeChange, encodeClearing } from "./table/encode.ts";
import { POLICY_TABLE, type TableChange } from "./table/objects.ts";
import type { Site } from "./table/site.ts";

export interface PolicyTableOptions {
  readonly nftables: Nftables;
  readonly clock: Clock;
  /** Returns true if other programs must not change the table, on kernels that can prevent it. */
  readonly isProtectionEnabled: () => boolean;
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
  readonly #table: ProtectedTable;
  readonly #watcher: TableWatcher;
  #wasProtectionEnabled = false;
  #compiler: TableCompiler | undefined;
  /** The watcher's epoch at which the kernel had the compiled contents. Undefined if the contents are unknown. */
  #epoch: number | undefined;

  constructor(options: PolicyTableOptions) {
    this.#options = options;
    this.#table = createProtectedTable(options.nftables, POLICY_TABLE, options.isProtectionEnabled);
    this.#watcher = new TableWatcher(options.nftables, POLICY_TABLE);
  }

  /** Calls must not overlap. If a call fails, the kernel keeps its previous table and the next call rebuilds it. */
  async apply(site: Site, input: CompilerInput): Promise<AppliedChange> {
    const { clock, nftables, isProtectionEnabled } = this.#options;
    if (isProtectionEnabled() !== this.#wasProtectionEnabled) this.#epoch = undefined;
    this.#wasProtectionEnabled = isProtectionEnabled();
    const isRepair = this.hasDrift();
    const previous = this.#compiler;
    const compiler = previous ?? new TableCompiler(site);
    const isRebuilt = previous === undefined || this.#epoch === undefined || isRepair;
    const epoch = this.#epoch;
    this.#epoch = undefined;
    this.#compiler = undefined;
    await runSliced(compiler.update(input, site), clock);
    this.#compiler = compiler;
    const change = compiler.takeChange(isRebuilt);
    const requests = await runSliced(encodeChange(change), clock);
    const size = change.elements.reduce((sum, { added, removed }) => sum + added.length + removed.length, 0);
    if (isRebuilt) this.#epoch = this.#rebuild(change, requests);
    else {
      if (this.#table.isProtected()) nftables.transaction(requests);
      else if (requests.length > 0) this.#watcher.change(size + requests.length, () => nftables.transaction(requests));
      // A foreign change during the computation has advanced the watcher's epoch, which causes a repair.
      this.#epoch = epoch;
    }
    return { change, isRebuilt, isRepair };
  }

  /** Returns true if another program has changed the table since the last successful {@link apply}. */
  hasDrift(): boolean {
    return this.#epoch !== undefined && !this.#table.isProtected() && this.#watcher.epoch() !== this.#epoch;
  }

  listUnenforced(): Workload[] {
    return this.#compiler?.listUnenforced() ?? [];
  }

  remove(): void {
    this.#epoch = undefined;
    removeTable(this.#options.nftables, POLICY_TABLE);
  }

  /** Leaves the table in the kernel. */
  close(): void {
    this.#watcher.close();
  }

  /** Returns the watcher's epoch for the new contents. */
  #rebuild(change: TableChange, requests: readonly Request[]): number {
    // The kernel would send one notification for each element.
    this.#watcher.close();
    if (!this.#refill(change, requests)) this.#table.replaceRaw(requests);
    return this.#table.isProtected() ? 0 : this.#watcher.epoch();
  }

  /** Unlike a new table, a refill loses no packets or denial counts. Foreign objects or flags can prevent it. */
  #refill(change: TableChange, requests: readonly Request[]): boolean {
    const outline = this.#options.nftables.outline("inet", POLICY_TABLE);
    if (outline === undefined || outline.dormant) return false;
    try {
      this.#table.claim([...encodeClearing(outline, change), ...requests]);
      return true;
    } catch {
      return false;
    }
  }
}
