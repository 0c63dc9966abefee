import { memoLast } from "../../lib/memo.ts";
import type { Kernel } from "../kernel.ts";

/** Reads how nft lists a table of the family inet, for those who ask again and again: anew only when the rule set has
 *  changed. Not for tables that packets write to. */
export function tableReader(kernel: Kernel, table: string): () => string | undefined {
  const at = memoLast((_generation: number) => kernel.nftables.table("inet", table));
  return () => at(kernel.nftables.generation());
}

/** Checks for a table of the inet family without loading libnftables. Returns false if nftables is unavailable. */
export function hasTable(kernel: Kernel, table: string): boolean {
  try {
    return kernel.nftables.outline("inet", table) !== undefined;
  } catch {
    return false;
  }
}
