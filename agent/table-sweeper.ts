import { ManagedTable } from "../kernel/packet-path/drift/managed-table.ts";
import type { Cancel } from "../lib/clock.ts";
import { messageOf } from "../lib/error.ts";
import { startTimer } from "../lib/scheduling/controller.ts";
import { REST_MS } from "../lib/scheduling/rest.ts";
import type { AgentEnvironment } from "./feature.ts";
import { parseTableKey } from "./table-inventory.ts";

const POLL_INTERVAL_MS = 2000;
const OPERATION = "remove unused nftables tables";

/**
 * Keeps the unused tables absent. A firewall that reloads a saved ruleset brings back the tables of that time, which
 * may enforce a deleted policy or lead to backends that no longer exist.
 */
export function startTableSweeper(
  { kernel, clock, log, retries }: Pick<AgentEnvironment, "kernel" | "clock" | "log" | "retries">,
  listUnused: () => readonly string[],
  afterSweep: () => void,
): Cancel {
  const tables = new Map<string, ManagedTable>();
  const sweep = (key: string): string[] => {
    const { family, name } = parseTableKey(key);
    try {
      const table = tables.getOrInsertComputed(key, () => new ManagedTable(kernel.nftables, name, { family }));
      if (table.put([]) === "removed") log.warn("unused table removed", { table: `${family} ${name}` });
      return [];
    } catch (error) {
      return [messageOf(error)];
    }
  };
  return startTimer(clock, "unused-tables", [POLL_INTERVAL_MS, REST_MS], () => {
    const [problem] = listUnused().flatMap(sweep);
    retries.note(OPERATION, problem, "outdated rules may block or redirect traffic");
    afterSweep();
  });
}
