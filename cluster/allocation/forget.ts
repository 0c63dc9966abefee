import { formatIp } from "../../lib/address.ts";
import { releaseBlock } from "./pool.ts";
import { type Draft, freeAddress, listAllocatedBlocks, type Registry } from "./registry.ts";

const NAMES_SHOWN = 10;

/**
 * Releases a node's allocations. Ignores unknown nodes, as DC/OS does. The caller must check that removal is safe; see
 * {@link decideDelete}.
 */
export function forget(draft: Draft, id: string): void {
  draft.refusals.delete(id);
  const record = draft.records.get(id);
  if (record === undefined) return;
  for (const { key, block } of listAllocatedBlocks(record)) {
    const pool = draft.pools.get(key);
    if (pool === undefined) throw new Error(`node ${id} has an allocation in pool ${key}, which is not configured`);
    draft.pools.set(key, releaseBlock(pool, block));
  }
  freeAddress(draft.byAddress, record);
  draft.records.delete(id);
  draft.changes.push({ do: "remove", id });
}

/** The outcome of `POST /overlay-master/agents/delete`: the nodes to forget before returning 200, or an error. */
export type DeleteDecision =
  | { readonly forget: readonly string[] }
  | { readonly status: 409 | 503; readonly message: string };

/**
 * Selects the nodes to forget. As in DC/OS, `agents` lists IPv4 addresses, unknown addresses are ignored, and the
 * status is 503 unless this master leads and has loaded the store. Unlike DC/OS, the whole request fails if any node
 * may be alive, because that node's containers would keep using reallocated addresses.
 */
export function decideDelete(
  registry: Registry | undefined,
  agents: readonly string[],
  isAlive: (id: string) => boolean,
): DeleteDecision {
  if (registry === undefined) {
    return {
      status: 503,
      message: "allocations are not loaded, or this master is not the leader: send the request to the leading master",
    };
  }
  const addresses = new Set(agents);
  const ids = [...registry.records.values()]
    .filter(({ address }) => addresses.has(formatIp(address)))
    .map(({ id }) => id);
  const alive = ids.filter((id) => isAlive(id));
  // If a live node has taken over a dead node's address, the request refers to the dead node.
  const deadIds = ids.filter((id) => !isAlive(id));
  const deadAddresses = new Set(deadIds.map((id) => nodeAddress(registry, id)));
  const refused = alive.filter((id) => !deadAddresses.has(nodeAddress(registry, id)));
  if (refused.length > 0) return { status: 409, message: aliveMessage(registry, refused) };
  return { forget: deadIds };
}

function aliveMessage(registry: Registry, ids: readonly string[]): string {
  const shown = ids.slice(0, NAMES_SHOWN).map((id) => `${nodeAddress(registry, id)} (${id})`);
  const more = ids.length > shown.length ? ` and ${ids.length - shown.length} more` : "";
  const nodes = `${shown.join(", ")}${more}`;
  return `alive: ${nodes}. Stop the agent on these nodes and wait until they are unreachable; nothing was deleted`;
}

function nodeAddress(registry: Registry, id: string): string {
  const record = registry.records.get(id);
  return record === undefined ? "" : formatIp(record.address);
}
