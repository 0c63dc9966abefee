import type { Snapshot } from "../../../facts/view.ts";
import { COMPOSE_PROJECT } from "../../../inventory/identity.ts";
import { forEachSliced } from "../../../lib/scheduling/time-slice.ts";
import { formatWorkload } from "../../../policy/selector.ts";
import { type ClaimContext, describeFact, type WorkloadFact } from "../../../policy/workload-claims.ts";
import type { Pair, TrafficService } from "../report.ts";

/** Finds the framework and Compose project of each service in `pairs`, which its name does not reveal. */
export async function describeServices(
  pairs: readonly Pair[],
  { tasks, endpoints, attachments }: Pick<Snapshot, "tasks" | "endpoints" | "attachments">,
): Promise<TrafficService[]> {
  const parties = pairs.flatMap(({ client, server }) => [client, server]);
  const wanted = new Set(parties.filter(({ kind }) => kind === "service").map(({ name }) => name));
  const services: TrafficService[] = [];
  for (const table of [tasks, endpoints, attachments]) {
    if (wanted.size === 0) break;
    await forEachSliced<WorkloadFact>(table.values(), (fact) => {
      const workload = describeFact(fact, NO_NODES);
      const [name, project] = [formatWorkload(workload), workload.labels[COMPOSE_PROJECT]];
      if (wanted.delete(name)) services.push({ name, framework: workload.framework, ...(project && { project }) });
    });
  }
  return services;
}

/** A name does not depend on the node or the overlay. */
const NO_NODES: ClaimContext = {
  self: "",
  nodeAt: () => undefined,
  overlayOf: () => undefined,
  hostPortsAt: () => undefined,
};
