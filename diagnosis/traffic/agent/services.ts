import { POOL_SOURCE } from "../../../inventory/task.ts";
import { formatService, type Inventory } from "../../../inventory/workload.ts";
import { forEachSliced } from "../../../lib/scheduling/time-slice.ts";
import type { Pair, TrafficService } from "../report.ts";

/** Describes the services in `pairs` that still have a workload. */
export async function describeServices(pairs: readonly Pair[], inventory: Inventory): Promise<TrafficService[]> {
  const parties = pairs.flatMap(({ client, server }) => [client, server]);
  const wanted = new Set(parties.filter(({ kind }) => kind === "service").map(({ name }) => name));
  const services: TrafficService[] = [];
  await forEachSliced(wanted.size === 0 ? [] : inventory.names(), (workload) => {
    const [name, { service, group, runtime }] = [formatService(workload), workload];
    if (wanted.delete(name)) services.push({ name, service, group, ...(runtime === POOL_SOURCE && { pool: service }) });
  });
  return services;
}
