import { memoLast } from "../../lib/memo.ts";
import type { Kernel } from "../kernel.ts";

/**
 * Returns a function that lists an inet table, caching the result until the ruleset generation changes. Do not use it
 * for tables whose sets are updated by traffic.
 */
export function createTableReader(kernel: Kernel, table: string): () => string | undefined {
  const readAtGeneration = memoLast((_generation: number) => kernel.nftables.table("inet", table));
  return () => readAtGeneration(kernel.nftables.generation());
}

/** Checks for a table of the inet family without loading libnftables. Returns false if nftables is unavailable. */
export function hasTable(kernel: Kernel, table: string): boolean {
  try {
    return kernel.nftables.outline("inet", table) !== undefined;
  } catch {
    return false;
  }
}
