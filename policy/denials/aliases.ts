import { matchWorkloads } from "../../inventory/find.ts";
import type { Inventory } from "../../inventory/workload.ts";
import { tryParseIp } from "../../lib/address.ts";
import { type DenialFilter, formatPartyName } from "./denial.ts";

/** Limits the size of a request to another node. */
export const MAX_TASK_ALIASES = 200;

/** Lists the names under which denials and traffic are recorded for the workloads that a word names. */
export function listRecordedNames(inventory: Inventory, word: string): string[] {
  const names = matchWorkloads(inventory, word).flatMap(({ legacy }) => (legacy ? formatPartyName(legacy) : []));
  return [...new Set(names)];
}

/** A denial records no ID or instance. It does record addresses, so an address must not select the other replicas. */
export function addTaskAliases(inventory: Inventory, filter: DenialFilter): DenialFilter {
  const { task } = filter;
  if (task === undefined || tryParseIp(task) !== undefined) return filter;
  return { ...filter, taskAliases: listRecordedNames(inventory, task).slice(0, MAX_TASK_ALIASES) };
}
