import { memoLast } from "../../../lib/collections/memo.ts";
import { messageOf, tryOr } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import type { Nftables, NftOutline } from "../../nft/nftables.ts";
import type { Command, Table } from "../rules/syntax.ts";
import { ChainLedger, type LedgerStore } from "./chain-ledger.ts";
import { ContentWatcher } from "./content-watcher.ts";
import { createProtectedTable, listTableAndCopy, type ProtectedTable } from "./protected-table.ts";
import { TableWatcher } from "./table-watcher.ts";

export interface ManagedTableOptions {
  /** Default: `inet`. */
  readonly family?: Table["family"];
  /** Returns true if other programs must not change the table, on kernels that can prevent it. */
  readonly protects?: () => boolean;
  /** Sets whose elements the caller writes and verifies. Sets that traffic updates are always ignored. */
  readonly ignoredSets?: readonly string[];
  /**
   * Detects changes by notifications, because the table is too large to read after every change of the ruleset. This
   * is not the default, because a listener slows down all large transactions.
   */
  readonly isLarge?: boolean;
  /** Lets `inspect` detect the rules that were replaced before this process started. */
  readonly ledgers?: LedgerStore | undefined;
}

/** `repaired` means that only another program's change made the write necessary. */
export type TableOutcome = "unchanged" | "written" | "repaired" | "removed";

const ABSENT: readonly Command[] = [];

/**
 * An nftables table of dcos-net: protects it, detects changes by other programs, repairs it and removes it.
 * - Most owners declare all contents with {@link put}, and repeat the call if {@link hasDrift} is true.
 * - An incremental writer wraps its transactions in {@link rewrite} and {@link change}.
 * - An owner that adopts the table from another process compares {@link inspect} with what it needs.
 */
export class ManagedTable {
  readonly #nftables: Nftables;
  readonly #family: string;
  readonly #name: string;
  readonly #protects: () => boolean;
  readonly #writer: ProtectedTable;
  readonly #contents: ContentWatcher;
  readonly #watcher: Pick<TableWatcher, "epoch" | "change" | "close">;
  readonly #ledger: ChainLedger;
  readonly #listPresentAt = memoLast((_generation: number) =>
    listTableAndCopy(this.#nftables, this.#family, this.#name),
  );
  /** The commands of the last successful {@link put}. */
  #declared: readonly Command[] | undefined;
  /** Undefined unless the last write of all contents has succeeded. */
  #written: { readonly epoch: number | undefined; readonly protects: boolean } | undefined;

  constructor(nftables: Nftables, name: string, options: ManagedTableOptions = {}) {
    const { family = "inet", protects = () => false, ignoredSets = [], isLarge, ledgers } = options;
    this.#nftables = nftables;
    this.#family = family;
    this.#name = name;
    this.#protects = protects;
    this.#ledger = new ChainLedger(`${family}-${name}`, ledgers);
    this.#writer = createProtectedTable(nftables, family, name, protects);
    this.#contents = new ContentWatcher(nftables, family, name, ignoredSets);
    this.#watcher = isLarge ? new TableWatcher(nftables, family, name) : this.#contents;
  }

  /** Also counts the copy that an interrupted replacement leaves behind. A host without nftables has no tables. */
  exists(): boolean {
    return tryOr(() => this.#listPresent().length > 0, false);
  }

  /**
   * Makes the table consist of what `commands` add, without a moment in which no rules apply. Without commands, the
   * table must be absent. `fill` supplies the elements of the ignored sets.
   */
  put(commands: readonly Command[], fill: () => readonly Command[] = () => []): TableOutcome {
    if (commands.length === 0) return this.#keepAbsent();
    const isSame = this.#isDeclared(commands);
    if (isSame && !this.hasDrift()) return "unchanged";
    this.rewrite(() => this.#writer.replace([...commands, ...fill()]));
    this.#declared = commands;
    return isSame ? "repaired" : "written";
  }

  /** Returns true if {@link put} would change nothing. */
  matches(commands: readonly Command[]): boolean {
    return commands.length === 0 ? !this.exists() : this.#isDeclared(commands) && !this.hasDrift();
  }

  /** Returns true if another program has changed or removed the table, or has restored one that must be absent. */
  hasDrift(): boolean {
    if (this.#declared === ABSENT) return this.exists();
    const epoch = this.#written?.epoch;
    return epoch !== undefined && (this.#watcher.epoch() !== epoch || this.#listPresent().length === 0);
  }

  /** Returns true if this process has written all contents, with the protection that is wanted now. */
  isWritten(): boolean {
    return this.#written?.protects === this.#protects();
  }

  /** Returns true if this process owns the table. */
  isProtected(): boolean {
    return this.#writer.isProtected();
  }

  /** Forgets the contents, so that the next {@link put} writes them. */
  invalidate(): void {
    this.#declared = undefined;
    this.#written = undefined;
  }

  /** Runs a write after which all contents are correct. */
  rewrite(write: (writer: ProtectedTable) => void): void {
    this.invalidate();
    // The kernel would send one notification for each element.
    this.#watcher.close();
    write(this.#writer);
    const epoch = this.#writer.isProtected() ? undefined : this.#watcher.epoch();
    this.#written = { epoch, protects: this.#protects() };
  }

  /** Runs one of the owner's transactions, which changes about `size` objects, without counting it as drift. */
  change(size: number, write: () => void): void {
    if (this.#writer.isProtected()) write();
    else this.#watcher.change(size, write);
  }

  /** Returns a number that increases whenever another program may have changed the table. */
  epoch(): number {
    return this.#watcher.epoch();
  }

  /** Identifies the table and its contents across processes. A copy from a saved ruleset has another fingerprint. */
  fingerprint(): string | undefined {
    return this.#contents.fingerprint();
  }

  /** Returns the table's structure, and marks the chains whose rules have been replaced by similar ones. */
  inspect(): NftOutline | undefined {
    const outline = this.#nftables.outline(this.#family, this.#name);
    return this.#ledger.review(outline, outline && this.#nftables.digest(this.#family, this.#name));
  }

  /** Accepts the current rules as correct. Call this after repairing the chains that {@link inspect} has marked. */
  acceptChains(): void {
    this.#ledger.clear();
    this.inspect();
  }

  /** Does nothing if the table is missing. Fails with EPERM if another running process protects it. */
  remove(): void {
    this.invalidate();
    this.#ledger.clear();
    this.#writer.remove();
    this.#declared = ABSENT;
  }

  /**
   * Ends this process's protection. Call this before the process exits: the protection ends anyway, and nft 1.0.6
   * cannot handle the table's flags.
   */
  release(): void {
    if (this.#writer.isProtected()) this.unprotect();
    else this.close();
  }

  /**
   * Protects the table of a previous process until its wanted contents are known. Never throws: the first write
   * replaces a table that cannot be copied, and reports any lasting error.
   */
  reclaim(log: Log): void {
    try {
      if (this.#protects() && !this.#writer.isProtected() && this.exists()) this.#writer.claim();
    } catch (error) {
      log.warn("table is unprotected until its first update", { table: this.#name, problem: messageOf(error) });
    }
  }

  /** Also ends the protection that a dead process has left behind. */
  unprotect(): void {
    this.invalidate();
    this.#watcher.close();
    this.#writer.release();
  }

  /** Leaves the table in the kernel. Needed only for a large table. */
  close(): void {
    this.#watcher.close();
  }

  #keepAbsent(): TableOutcome {
    const isPresent = this.exists();
    if (isPresent) this.remove();
    this.#written = undefined;
    this.#declared = ABSENT;
    return isPresent ? "removed" : "unchanged";
  }

  #isDeclared(commands: readonly Command[]): boolean {
    return this.isWritten() && Bun.deepEquals(commands, this.#declared);
  }

  #listPresent(): readonly string[] {
    return this.#listPresentAt(this.#nftables.generation());
  }
}
