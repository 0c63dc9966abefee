import { indexDrains } from "../../facts/drained.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import type { VipState } from "../../l4lb/report.ts";
import { backendName, serviceName } from "../../l4lb/service.ts";
import { NetError } from "../../lib/error.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";

export const COUNTING = "count the connections to drained tasks";

/** A count is useless while new connections can still arrive, so the counting functions throw this error instead. */
export function uncountableError(reason: string): NetError {
  return new NetError("unavailable", { tried: COUNTING, reason });
}

/** A drained node, or the keys of drained tasks. */
export type Drained = { readonly node: string } | { readonly tasks: readonly string[] };

/** Returns the tasks to which the drains apply. Throws if the snapshot lacks one of the drains. */
export function listDrainedTasks({ drains, nodes, inventory }: Snapshot, drained: Drained): RegisteredTask[] {
  const keys = new Set("node" in drained ? [`node/${drained.node}`] : drained.tasks.map((key) => `task/${key}`));
  const requests = [...drains].filter(([, { key }]) => keys.has(key));
  if (new Set(requests.map(([, { key }]) => key)).size < keys.size) throw uncountableError("the drain has not arrived");
  const index = indexDrains(requests, nodes);
  return [...inventory.registrations.values()].filter((fact) => index.since(fact.key, fact) !== undefined);
}

/** Counts this node's TCP connections to the tasks through virtual IPs. A drain moves UDP flows at once. */
export async function countVipConnections(state: VipState, tasks: readonly RegisteredTask[]): Promise<number> {
  const vips = state.current();
  if (vips?.isSettled !== true) throw uncountableError("the layer 4 load balancer has not started");
  const keys = new Set(tasks.map(({ key }) => key));
  const backends = new Set<string>();
  const uncounted = new Set<string>();
  await forEachSliced([...vips.rows()], ({ members, service }) => {
    const drained = members.filter(({ fact }) => keys.has(fact.key));
    if (drained.length === 0) return;
    if (drained.some(({ drain }) => drain === undefined) || vips.stateOf(service).kernel !== "ok")
      throw uncountableError("the layer 4 load balancer has not applied the drain");
    if (service.protocol !== "tcp" || service.backends.length === 0) return;
    uncounted.add(serviceName(service));
    for (const { endpoints } of drained) for (const endpoint of endpoints) backends.add(backendName(endpoint));
  });
  if (backends.size === 0) return 0;
  let count = 0;
  // The addresses of a previous pool have no rows, so select by backend and not by service.
  await forEachSliced(await vips.counters(), ({ key, backends: all }) => {
    if (key.protocol !== "tcp") return;
    uncounted.delete(serviceName(key));
    for (const backend of all) if (backends.has(backendName(backend))) count += backend.active ?? 0;
  });
  if (uncounted.size > 0) throw uncountableError("a virtual IP is missing from the kernel");
  return count;
}
