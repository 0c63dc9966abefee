import { prefer } from "../../inventory/reachable.ts";
import { formatIp } from "../../lib/address.ts";
import { releaseBlock } from "./pool.ts";
import { type Draft, freeAddress, listAllocatedBlocks, type Registry } from "./registry.ts";

/**
 * Releases a node's allocations. Ignores unknown nodes, as DC/OS does. The caller must check that the node is not
 * serving.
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

/**
 * Selects the nodes for `POST /overlay-master/agents/delete`. As in DC/OS, `agents` lists IPv4 addresses, and unknown
 * addresses are ignored. If a live node has taken over a dead node's address, the address refers to the dead node.
 * Returns the addresses by node ID.
 */
export function selectByAddress(
  { records }: Pick<Registry, "records">,
  agents: readonly string[],
  isAlive: (id: string) => boolean,
): Map<string, string> {
  const byAddress = Map.groupBy(records.values(), ({ address }) => formatIp(address));
  return new Map(
    agents.flatMap((address) =>
      prefer(byAddress.get(address) ?? [], ({ id }) => !isAlive(id)).map(({ id }) => [id, address] as const),
    ),
  );
}
