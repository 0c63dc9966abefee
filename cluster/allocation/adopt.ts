import { formatIp, formatPrefix } from "../../lib/address.ts";
import type { OverlayNetwork } from "./network.ts";
import { type Pool, reserve } from "./pool.ts";
import { dropObsoleteAllocations } from "./reconfigure.ts";
import {
  buildRegistry,
  type Change,
  createDraft,
  type Draft,
  listAllocatedBlocks,
  type NodeRecord,
  putRecord,
} from "./registry.ts";
import type { StoredState } from "./stored.ts";
import type { Refusal } from "./types.ts";

/**
 * Adds an allocation that another leader made. If the node is already registered, only its subnets in additional
 * overlays are adopted. If an unregistered node's addresses are taken, changes nothing and returns the reason.
 */
export function adopt(draft: Draft, existing: NodeRecord): Refusal | undefined {
  const known = draft.records.get(existing.id);
  if (known !== undefined) {
    adoptSubnets(draft, known, existing);
    return undefined;
  }
  const record = dropObsoleteAllocations(existing, draft.network);
  const taken = reserveAll(draft, listAllocatedBlocks(record));
  if (taken.length > 0) {
    return {
      code: "conflict",
      key: "allocation",
      overlay: undefined,
      reason: `another master allocated ${taken.join(", ")} to the node, but these addresses are not available`,
      remedy: `stop the node's containers and run \`dcos-net node renumber ${record.id}\``,
    };
  }
  draft.refusals.delete(record.id);
  putRecord(draft, { ...record, superseded: record.superseded || draft.byAddress.has(formatIp(record.address)) });
  return undefined;
}

function adoptSubnets(draft: Draft, known: NodeRecord, existing: NodeRecord): void {
  if (existing.subnets.keys().every((name) => known.subnets.has(name))) return;
  const heldPools = new Set(listAllocatedBlocks(known).map(({ key }) => key));
  const added = [...dropObsoleteAllocations(existing, draft.network).subnets].filter((entry) => {
    if (known.subnets.has(entry[0])) return false;
    const blocks = listAllocatedBlocks({ vtep: known.vtep, subnets: new Map([entry]) });
    return (
      reserveAll(
        draft,
        blocks.filter(({ key }) => !heldPools.has(key)),
      ).length === 0
    );
  });
  if (added.length > 0) putRecord(draft, { ...known, subnets: new Map([...known.subnets, ...added]) });
}

/** Reserves all blocks or none, and returns the blocks that are not available. */
function reserveAll(draft: Draft, blocks: ReturnType<typeof listAllocatedBlocks>): string[] {
  const updated = new Map<string, Pool>();
  const taken: string[] = [];
  for (const { key, block } of blocks) {
    const pool = draft.pools.get(key);
    const rest = pool && reserve(pool, block);
    if (rest === undefined) taken.push(formatPrefix(block));
    else updated.set(key, rest);
  }
  if (taken.length === 0) for (const [key, pool] of updated) draft.pools.set(key, pool);
  return taken;
}

/**
 * Returns the changes that replace a store's content. If records conflict, the earlier record wins. Removals come
 * first, so that the store is consistent if the commit is interrupted.
 */
export function planImport(stored: StoredState, network: OverlayNetwork, records: Iterable<NodeRecord>): Change[] {
  const draft = createDraft(buildRegistry(network, []));
  for (const record of records) adopt(draft, record);
  const changes: Change[] = [];
  for (const record of stored.records) {
    if (Bun.deepEquals(draft.records.get(record.id), record)) draft.records.delete(record.id);
    else changes.push({ do: "remove", id: record.id });
  }
  changes.push({ do: "network", network });
  for (const record of draft.records.values()) changes.push({ do: "put", record });
  return changes;
}
