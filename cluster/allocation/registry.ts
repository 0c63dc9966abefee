import type { OverlayRequest } from "../../facts/kinds/node.ts";
import { formatIp, type Ip, type Prefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { NodeSubnets } from "../networks/cluster.ts";
import type { OverlayNetwork } from "./network.ts";
import { createEmptyPools, endpointBlock, type Pool, poolKey, reserve } from "./pool.ts";
import type { Refusal } from "./types.ts";

/** A node's stored allocations. */
export interface NodeRecord {
  readonly id: string;
  /** The node's last reported address. */
  readonly address: Ip;
  readonly address6: Ip | undefined;
  /** True if another node has taken over this address. */
  readonly superseded: boolean;
  /**
   * Set on a record that was restored from a backup, until the node registers. A new node at the same address inherits
   * such a record.
   */
  readonly restored?: true;
  readonly allocationRequest: OverlayRequest;
  /** The tunnel endpoint. The prefix lengths of its addresses come from the endpoint pools. */
  readonly vtep: { readonly ip: Ip; readonly ip6: Ip | undefined; readonly mac: string };
  /** By overlay name. */
  readonly subnets: ReadonlyMap<string, NodeSubnets>;
}

/**
 * The leader's immutable state: active overlays, node records and derived indexes. Modify it through a {@link Draft}.
 */
export interface Registry {
  readonly network: OverlayNetwork;
  readonly records: ReadonlyMap<string, NodeRecord>;
  /** Pool usage, derived from the records. */
  readonly pools: ReadonlyMap<string, Pool>;
  /** Node IDs by underlay address, excluding superseded nodes. */
  readonly byAddress: ReadonlyMap<string, string>;
  /** Denied requests by node. Not stored, because registration recomputes them. */
  readonly refusals: ReadonlyMap<string, readonly Refusal[]>;
}

/** One store update. A list of changes can be committed in parts, because the state is consistent after each change. */
export type Change =
  | { readonly do: "put"; readonly record: NodeRecord }
  | { readonly do: "remove"; readonly id: string }
  | { readonly do: "network"; readonly network: OverlayNetwork };

/** A mutable copy of the registry. It takes effect only after its changes are stored. */
export interface Draft {
  network: OverlayNetwork;
  readonly records: Map<string, NodeRecord>;
  readonly pools: Map<string, Pool>;
  readonly byAddress: Map<string, string>;
  readonly refusals: Map<string, readonly Refusal[]>;
  /** In the order in which they must be stored. */
  readonly changes: Change[];
}

/** Creates a draft. This function copies all maps of the registry, so create only one draft per batch of operations. */
export function createDraft(registry: Registry): Draft {
  return {
    network: registry.network,
    records: new Map(registry.records),
    pools: new Map(registry.pools),
    byAddress: new Map(registry.byAddress),
    refusals: new Map(registry.refusals),
    changes: [],
  };
}

/**
 * Builds a registry from stored records. Throws a NetError `conflict` for the first out-of-range or duplicate
 * allocation. Such a store is corrupt, and further allocation would make it worse.
 */
export function buildRegistry(network: OverlayNetwork, records: Iterable<NodeRecord>): Registry {
  const pools = createEmptyPools(network);
  const byId = new Map<string, NodeRecord>();
  const byAddress = new Map<string, string>();
  for (const record of records) {
    byId.set(record.id, record);
    if (!record.superseded) claimAddress(byAddress, record);
    for (const { key, block } of listAllocatedBlocks(record)) {
      const pool = pools.get(key);
      const updatedPool = pool === undefined ? undefined : reserve(pool, block);
      if (updatedPool === undefined)
        throw corruptStoreError(
          record.id,
          `${formatIp(block.ip)}/${block.length} of ${key}, which is outside the configured range or already allocated`,
        );
      pools.set(key, updatedPool);
    }
  }
  return { network, records: byId, pools, byAddress, refusals: new Map() };
}

/** Returns each allocated block with its pool key. */
export function listAllocatedBlocks({ vtep, subnets }: Pick<NodeRecord, "vtep" | "subnets">): AllocatedBlock[] {
  const blocks: AllocatedBlock[] = [{ key: poolKey(4), block: endpointBlock(vtep.ip) }];
  if (vtep.ip6 !== undefined) blocks.push({ key: poolKey(6), block: endpointBlock(vtep.ip6) });
  for (const [overlay, { v4, v6 }] of subnets) {
    if (v4 !== undefined) blocks.push({ key: poolKey(4, overlay), block: v4 });
    if (v6 !== undefined) blocks.push({ key: poolKey(6, overlay), block: v6 });
  }
  return blocks;
}

interface AllocatedBlock {
  readonly key: string;
  readonly block: Prefix;
}

/** Sets a record and queues the change. Its blocks must already be reserved in the pools. */
export function putRecord(draft: Draft, record: NodeRecord): void {
  const before = draft.records.get(record.id);
  if (before !== undefined) freeAddress(draft.byAddress, before);
  if (!record.superseded) draft.byAddress.set(formatIp(record.address), record.id);
  draft.records.set(record.id, record);
  draft.changes.push({ do: "put", record });
}

/** Removes the node's address from the index, unless another node now owns it. */
export function freeAddress(byAddress: Map<string, string>, { id, address }: NodeRecord): void {
  const text = formatIp(address);
  if (byAddress.get(text) === id) byAddress.delete(text);
}

function claimAddress(byAddress: Map<string, string>, { id, address }: NodeRecord): void {
  const text = formatIp(address);
  const owner = byAddress.get(text);
  if (owner !== undefined) throw corruptStoreError(id, `address ${text}, which is already used by node ${owner}`);
  byAddress.set(text, id);
}

function corruptStoreError(id: string, what: string): NetError {
  return new NetError("conflict", {
    tried: `load the stored allocations of node ${id}`,
    reason: `the node holds ${what}`,
    remedy: "restore the store from a backup, or remove the node's record manually; allocation is suspended until then",
  });
}
