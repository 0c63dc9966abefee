import type { Kernel } from "../kernel/kernel.ts";
import type { ManagedTable } from "../kernel/packet-path/drift/managed-table.ts";
import { applyCommands } from "../kernel/packet-path/rules/commands.ts";
import { extractChainLines } from "./chain-listing.ts";
import { buildRebuildCommands, type FirewallTable, isRevisionOf, readTable } from "./commands.ts";
import { Holders } from "./holder.ts";
import { reviveChain } from "./recorded-rules.ts";
import type { FirewallRecords } from "./records.ts";
import { planRestore, type RestorePlan, type TableState } from "./restore-plan.ts";

/**
 * Reads a table and its records. If the caller does not hold the firewall lock, the result may show the partial changes
 * of a plugin call that is still in progress. Only the agent passes `managed`, which remembers earlier readings.
 */
export function readTableState(
  kernel: Kernel,
  records: FirewallRecords,
  table: FirewallTable,
  holders = new Holders(kernel),
  managed?: ManagedTable,
): TableState {
  const nft = kernel.nftables;
  const outline = managed === undefined ? nft.outline(table.family, table.name) : managed.inspect();
  const chainNames = outline?.chains.map(({ name }) => name) ?? [];
  let listing: string | undefined;
  return {
    table,
    outline,
    holders,
    existingElements: outline === undefined ? [] : readTable(nft, table, chainNames),
    records: new Map(records.owners(table).map((owner) => [owner, records.read(table, owner)])),
    readChain(name) {
      listing ??= nft.table(table.family, table.name) ?? "";
      const revision = chainNames.find((chain) => isRevisionOf(chain, name))?.slice(name.length + 1);
      return { name, rules: extractChainLines(listing, name) ?? [], ...(revision !== undefined && { revision }) };
    },
  };
}

/**
 * Brings a table in sync with its records. A damaged table is replaced in one transaction, so its remaining rules work
 * throughout. The caller must hold the firewall lock, and must pass the result to `flushFlowsAfterRestore`.
 */
export function restoreTable(
  kernel: Kernel,
  records: FirewallRecords,
  table: FirewallTable,
  managed?: ManagedTable,
): RestorePlan {
  const plan = planRestore(readTableState(kernel, records, table, new Holders(kernel), managed));
  if (plan.needsRebuild)
    applyCommands(kernel.nftables, buildRebuildCommands(table, plan.chains.map(reviveChain), plan.elements));
  managed?.acceptChains();
  for (const owner of plan.obsolete) records.remove(table, owner);
  for (const [owner, record] of plan.adopted) records.write(table, owner, record);
  return plan;
}
