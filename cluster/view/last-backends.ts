import type { DrainBody } from "../../facts/drain.ts";
import { indexDrains } from "../../facts/drained.ts";
import type { Snapshot } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { findSource, POOL_SOURCE, type RegisteredTask } from "../../inventory/task.ts";
import { formatService } from "../../inventory/workload.ts";

/** Lists the services that have load-balanced traffic which no task would get once `drains` are added. */
export function listCutOffServices(view: Snapshot, drains: readonly DrainBody[], hasPools: boolean): string[] {
  const current = indexDrains(view.drains, view.nodes);
  const added = indexDrains([], view.nodes);
  for (const drain of drains) added.put("", drain);
  const serving = view.inventory.registrations
    .values()
    .filter((task) => isReady(task) && current.since(task.key, task) === undefined);
  const { lost = [], kept = [] } = Object.groupBy(serving, (task) =>
    added.since(task.key, task) === undefined ? "kept" : "lost",
  );
  const served = new Set(kept.flatMap((task) => listEntrances(task, hasPools)));
  const cutOff = lost.filter((task) => listEntrances(task, hasPools).some((entrance) => !served.has(entrance)));
  return [...new Set(cutOff.map(formatService))].sort();
}

function isReady(task: RegisteredTask): boolean {
  const { state, health } = task.body;
  return state === "running" && health !== "unhealthy" && findSource(task.body) !== POOL_SOURCE && isReachable(task);
}

/** Several services of a group can share a virtual IP or a hostname, as in a blue-green deployment. */
function listEntrances(task: RegisteredTask, hasPools: boolean): string[] {
  const { ports, l7 } = task.body;
  const labels = Object.entries(l7?.values ?? {});
  const named = [
    ...ports.flatMap(({ protocol, vips }) => vips.map((vip) => `${protocol} ${vip}`)),
    ...labels.flatMap(([name, value]) => (/^HAPROXY_(?:\d+_VHOST|DEPLOYMENT_GROUP)$/.test(name) ? value : [])),
  ];
  // A pool can select any task that has a port.
  const isBalanced = l7 !== undefined || (hasPools && ports.length > 0);
  return (named.length === 0 && isBalanced ? [task.service] : named).map((entrance) => `${task.group} ${entrance}`);
}
