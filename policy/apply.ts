import type { Request } from "../kernel/netlink/netlink.ts";
import type { Nftables } from "../kernel/nft/nftables.ts";
import { ManagedTable } from "../kernel/packet-path/drift/managed-table.ts";
import type { ProtectedTable } from "../kernel/packet-path/drift/protected-table.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import { runSliced } from "../lib/scheduling/time-slice.ts";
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
  readonly #table: ManagedTable;
  #compiler: TableCompiler | undefined;
  /** True if the last change reached the kernel. */
  #isApplied = false;

  constructor(options: PolicyTableOptions) {
    this.#options = options;
    const protects = options.isProtectionEnabled;
    this.#table = new ManagedTable(options.nftables, POLICY_TABLE, { protects, isLarge: true });
  }

  /** Protects the table of the previous agent until the first {@link apply}. */
  reclaim(log: Log): void {
    this.#table.reclaim(log);
  }

  /** Calls must not overlap. If a call fails, the kernel keeps its previous table and the next call rebuilds it. */
  async apply(site: Site, input: CompilerInput): Promise<AppliedChange> {
    const { clock, nftables } = this.#options;
    const isRepair = this.hasDrift();
    const previous = this.#compiler;
    const compiler = previous ?? new TableCompiler(site);
    const isRebuilt = previous === undefined || !this.#isApplied || !this.#table.isWritten() || isRepair;
    this.#isApplied = false;
    this.#compiler = undefined;
    await runSliced(compiler.update(input, site), clock);
    this.#compiler = compiler;
    const change = compiler.takeChange(isRebuilt);
    const requests = await runSliced(encodeChange(change), clock);
    const size = change.elements.reduce((sum, { added, removed }) => sum + added.length + removed.length, 0);
    if (isRebuilt) this.#rebuild(change, requests);
    else if (requests.length > 0) this.#table.change(size + requests.length, () => nftables.transaction(requests));
    this.#isApplied = true;
    return { change, isRebuilt, isRepair };
  }

  /** Returns true if another program has changed the table since the last successful {@link apply}. */
  hasDrift(): boolean {
    return this.#isApplied && this.#table.hasDrift();
  }

  remove(): void {
    this.#isApplied = false;
    this.#table.remove();
  }

  /** Leaves an ordinary table in the kernel, because nft 1.0.6 cannot load its own listing of a protected one. */
  release(): void {
    this.#isApplied = false;
    this.#table.release();
  }

  /** Leaves the table as it is. */
  close(): void {
    this.#table.close();
  }

  #rebuild(change: TableChange, requests: readonly Request[]): void {
    this.#table.rewrite((writer) => {
      if (!this.#refill(writer, change, requests)) writer.replaceRaw(requests);
    });
  }

  /** A refill is faster than a new table, and keeps the denial sets. Foreign objects can prevent it. */
  #refill(writer: ProtectedTable, change: TableChange, requests: readonly Request[]): boolean {
    const { nftables } = this.#options;
    try {
      writer.claim();
      const outline = nftables.outline("inet", POLICY_TABLE);
      if (outline !== undefined) nftables.transaction([...encodeClearing(outline, change), ...requests]);
      return outline !== undefined;
    } catch {
      return false;
    }
  }
}
