import { COMPOSE_PROJECT } from "../../../inventory/identity.ts";
import { POOL_SOURCE } from "../../../inventory/task.ts";
import { formatService, type Inventory } from "../../../inventory/workload.ts";
import { forEachSliced } from "../../../lib/scheduling/time-slice.ts";
import { listRecordedNames } from "../../../policy/denials/aliases.ts";
import { formatPartyName } from "../../../policy/denials/denial.ts";
import { isNamed } from "../pairs.ts";
import { MAX_ALIASES, type Pair, type TrafficService } from "../report.ts";

/** Lists the recorded names of the workloads that a word names, except those that the word already matches. */
export function listAliases(inventory: Inventory, word: string): string[] {
  const names = listRecordedNames(inventory, word);
  return names.filter((name) => !isNamed({ kind: "service", name }, word)).slice(0, MAX_ALIASES);
}

/** Finds the service and group behind each recorded name in `pairs`. */
export async function describeServices(pairs: readonly Pair[], inventory: Inventory): Promise<TrafficService[]> {
  const parties = pairs.flatMap(({ client, server }) => [client, server]);
  const wanted = new Set(parties.filter(({ kind }) => kind === "service").map(({ name }) => name));
  const services = new Map<string, TrafficService>();
  await forEachSliced(wanted.size === 0 ? [] : inventory.names(), (workload) => {
    const { id, legacy, service, group } = workload;
    if (legacy === undefined) return;
    const name = formatPartyName(legacy);
    if (!wanted.has(name)) return;
    const [known, qualifiedName] = [services.get(name), formatService(workload)];
    const project = known === undefined ? inventory.get(id)?.labels[COMPOSE_PROJECT] : undefined;
    const pool = workload.runtime === POOL_SOURCE && { pool: service };
    const recorded = { name, framework: legacy.framework, ...(project && { project }), ...pool };
    if (known === undefined)
      services.set(
        name,
        qualifiedName === name && !project ? recorded : { ...recorded, service, group, qualifiedName },
      );
    // Containers of different services can have one name on different nodes, and their traffic is then inseparable.
    else if ((known.qualifiedName ?? name) !== qualifiedName) services.set(name, { name, framework: legacy.framework });
  });
  return [...services.values()];
}
