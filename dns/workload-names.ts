import { findShortNames, type Workload } from "../inventory/workload.ts";
import { dcosLabel } from "../lib/dcos/label.ts";
import { isSendableName } from "./name.ts";
import { listNamedTasks, toSubject } from "./named-tasks.ts";
import { generateRecords } from "./naming.ts";

/**
 * Lists a workload's address names: its short names, qualified by their network, and then its task names. The first
 * name on each network is `CONTAINER.NODE.NETWORK`, which replicas do not share.
 */
export function listWorkloadNames(workload: Workload): string[] {
  const [{ nodeName, tasks }, container] = [workload, findShortNames(workload)];
  const shortNames = (container?.networks ?? []).flatMap(({ network, aliases, isUnnamed }) => {
    if (container === undefined || isUnnamed) return [];
    const names = [`${container.name}.${dcosLabel(nodeName)}`, container.name, ...aliases];
    return names.map((name) => `${name}.${network}`.toLowerCase());
  });
  const records = tasks.flatMap(listNamedTasks).flatMap((task) => generateRecords(toSubject(task)));
  const taskNames = records.flatMap(({ name, data }) => ("address" in data ? name : []));
  return [...new Set([...shortNames, ...taskNames])].filter(isSendableName);
}
