import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";

/** The temporary tables of captures. Their number limits the concurrent captures on a node. */
export const TRACE_TABLES: readonly string[] = [1, 2, 3, 4].map((slot) => `dcos_trace_${slot}`);

/** Lists the tables that a killed agent has left. From Linux 5.12, the kernel removes them with the process. */
export function listTraceTables(host: Pick<Host, "config" | "kernel">): ManagedResource[] {
  return TRACE_TABLES.flatMap((table) =>
    (["inet", "bridge", "netdev", "arp"] as const).flatMap((family) => listTable(host, table, {}, family)),
  );
}
