import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import type { Kernel } from "../../../kernel/kernel.ts";

/** The temporary tables of captures. Their number limits the concurrent captures on a node. */
export const TRACE_TABLES: readonly string[] = [1, 2, 3, 4].map((slot) => `dcos_trace_${slot}`);

/** Lists the tables that a killed agent has left. From Linux 5.12, the kernel removes them with the process. */
export function listTraceTables({ nftables }: Kernel): ManagedResource[] {
  const exists = (family: string, table: string): boolean => {
    try {
      return nftables.chains(family, table) !== undefined;
    } catch {
      // The kernel lacks nftables or the family.
      return false;
    }
  };
  return TRACE_TABLES.flatMap((table) =>
    ["inet", "bridge", "netdev", "arp"]
      .filter((family) => exists(family, table))
      .map((family) => ({
        since: "0.3.0",
        what: `table ${family} ${table}`,
        remove: () => nftables.run([`delete table ${family} ${table}`]),
      })),
  );
}
