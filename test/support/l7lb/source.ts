import { PoolDocuments } from "../../../cluster/definition/pool-documents.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { LocalFacts } from "../../../cluster/view/local-facts.ts";
import { systemClock } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import { memoryDefinition } from "../cluster/definition.ts";

/** Returns the facts of a standalone node. Tests add further facts to its view. */
export function localFacts(id: string, log: Log): LocalFacts {
  return new LocalFacts({ id, clock: systemClock, log });
}

/** Returns a minimal settled cluster source for the load balancer. */
export function sourceOf(facts: LocalFacts, addresses: readonly string[]): ClusterSource {
  const definition = memoryDefinition(facts.id);
  const pools = new PoolDocuments(definition, () => systemClock.now());
  const some: Partial<ClusterSource> = { facts, definition, pools, isSettled: true };
  return { ...some, self: { id: facts.id, addresses } } as ClusterSource;
}
