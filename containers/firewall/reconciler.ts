import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import { openLedgerFiles } from "../../agent/ledger-files.ts";
import { type FirewallTable, type OwnedElement, tableRef } from "../../firewall/commands.ts";
import { flushFlowsAfterRestore } from "../../firewall/flows.ts";
import { Holders } from "../../firewall/holder.ts";
import { wasFirewallUsed, withFirewallLock } from "../../firewall/lock.ts";
import { describeHolder } from "../../firewall/owner.ts";
import { FirewallRecords } from "../../firewall/records.ts";
import { readTableState, restoreTable } from "../../firewall/restore.ts";
import { planRestore, type TableState } from "../../firewall/restore-plan.ts";
import { CONTAINER_TABLES } from "../../firewall/tables.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";

const POLL_INTERVAL_MS = 500;
/**
 * Maximum time between passes. The saved rule records can change without an nftables change, for example if a program
 * cleans /run.
 */
const RESYNC_INTERVAL_MS = 60_000;
const RETRY_INTERVAL_MS = 1000;
/** Waiting for the lock blocks the event loop, so the reconciler gives up early and retries at the next poll. */
const LOCK_WAIT_MS = 100;
const IMPACT = "some containers may lack host ports, masquerading or MAC spoofing protection";
const MAX_LISTED = 5;

interface Dependencies extends Pick<FeatureContext, "kernel" | "files" | "log" | "clock" | "retries"> {
  readonly runDir: string;
  /** Called after rules without a record were found and kept. */
  readonly onAdopted?: (table: FirewallTable) => void;
  /** Called after lost rules were restored. */
  readonly onRestored?: () => void;
}

/**
 * Compares the containers' nftables rules with the records that were saved when the rules were added, and restores any
 * missing rules. A pass runs whenever the nftables ruleset has changed.
 */
export class ContainerFirewallReconciler implements RunningFeature {
  readonly stop: Cancel;
  readonly #dependencies: Dependencies;
  readonly #records: FirewallRecords;
  readonly #tables: ReadonlyMap<FirewallTable, ManagedTable>;
  #generation: number | undefined;
  #nextPassAt = 0;
  #isPassPending = false;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
    this.#records = new FirewallRecords(dependencies.kernel, dependencies.files);
    const ledgers = openLedgerFiles(dependencies.files, dependencies.runDir);
    const manage = ({ name, family }: FirewallTable) =>
      new ManagedTable(dependencies.kernel.nftables, name, { family, ledgers });
    this.#tables = new Map(CONTAINER_TABLES.map((table) => [table, manage(table)]));
    this.stop = startTimer(dependencies.clock, "tables", [POLL_INTERVAL_MS, REST_MS], () => this.#poll());
    this.#poll();
  }

  #poll(): void {
    const { kernel, clock, files } = this.#dependencies;
    try {
      const generation = kernel.nftables.generation();
      if (!this.#isPassPending && generation === this.#generation && clock.monotonic() < this.#nextPassAt) return;
      this.#generation = generation;
    } catch (error) {
      this.#generation = undefined;
      // A host without nftables is healthy as long as no container needs rules.
      if (wasFirewallUsed(files)) this.#report([messageOf(error)]);
      return;
    }
    this.#isPassPending = false;
    const holders = new Holders(kernel);
    const problems = CONTAINER_TABLES.flatMap((table) => this.#reconcile(table, holders));
    this.#nextPassAt = clock.monotonic() + (problems.length > 0 ? RETRY_INTERVAL_MS : RESYNC_INTERVAL_MS);
    this.#report(problems);
  }

  /**
   * Repairs one table and returns its remaining problems. The first comparison does not take the firewall lock, so that
   * it does not delay CNI plugin calls.
   */
  #reconcile(table: FirewallTable, holders: Holders): readonly string[] {
    let hasMissingRules = false;
    try {
      const state = readTableState(this.#dependencies.kernel, this.#records, table, holders, this.#tables.get(table));
      const plan = planRestore(state);
      // Count rules as missing only if the ruleset did not change during the comparison. Otherwise, a concurrent plugin
      // call may have caused the difference.
      hasMissingRules =
        plan.restored.length > 0 && this.#dependencies.kernel.nftables.generation() === this.#generation;
      if (plan.needsRebuild || plan.obsolete.length > 0 || plan.adopted.size > 0) return this.#restore(table);
      this.#recordLinkIndexes(state);
      return plan.problems;
    } catch (error) {
      const isBusy = error instanceof NetError && error.code === "busy";
      this.#isPassPending ||= isBusy;
      return isBusy && !hasMissingRules ? [] : [`table ${tableRef(table)}: ${messageOf(error)}`];
    }
  }

  #restore(table: FirewallTable): readonly string[] {
    const { kernel, files, log } = this.#dependencies;
    const plan = withFirewallLock(
      files,
      () => restoreTable(kernel, this.#records, table, this.#tables.get(table)),
      LOCK_WAIT_MS,
    );
    const summarize = (elements: readonly OwnedElement[]) => ({
      table: tableRef(table),
      count: elements.length,
      owners: [...new Set(elements.map(({ comment }) => describeHolder(comment)))].slice(0, MAX_LISTED),
    });
    if (plan.restored.length > 0) log.warn("container firewall rules restored", summarize(plan.restored));
    if (plan.removed.length > 0) log.warn("stale container firewall rules removed", summarize(plan.removed));
    // If records were created for existing rules, run another pass to add the containers' interface indexes to them.
    this.#isPassPending ||= plan.adopted.size > 0;
    if (plan.adopted.size > 0) this.#dependencies.onAdopted?.(table);
    if (plan.restored.length > 0) this.#dependencies.onRestored?.();
    flushFlowsAfterRestore(kernel, table, plan);
    return plan.problems;
  }

  #recordLinkIndexes({ table, records, holders }: TableState): void {
    for (const [owner, record] of records) {
      const linkIndex = holders.linkIndex(owner);
      if (record === undefined || linkIndex === undefined || linkIndex === record.linkIndex) continue;
      const update = () => {
        const isUnchanged = Bun.deepEquals(this.#records.read(table, owner), record);
        const hasLink = this.#dependencies.kernel.linkAt(linkIndex) !== undefined;
        if (isUnchanged && hasLink) this.#records.write(table, owner, { ...record, linkIndex });
      };
      withFirewallLock(this.#dependencies.files, update, LOCK_WAIT_MS);
    }
  }

  #report(problems: readonly string[]): void {
    const summary = problems.length === 0 ? undefined : problems.slice(0, MAX_LISTED).join("; ");
    this.#dependencies.retries.note("restore container firewall rules", summary, IMPACT);
  }
}
