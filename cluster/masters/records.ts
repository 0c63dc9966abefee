import type { Snapshot } from "../../facts/view.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";
import type { Allocations } from "../allocation/backup.ts";
import type { Tunnel } from "../allocation/fact-body.ts";
import type { OverlayNetwork } from "../allocation/network.ts";
import { listAllocatedBlocks, type NodeRecord, type Registry } from "../allocation/registry.ts";
import { readNetwork, readRecord, serializeRecord } from "../allocation/stored.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import {
  ACTIVE_NETWORK_KEY,
  type ActiveNetworkValue,
  type AllocationValue,
  activeNetworkKind,
  allocationKind,
} from "../definition/kinds/allocation.ts";
import { contactKind } from "../definition/kinds/contact.ts";
import { overlayKind } from "../definition/kinds/overlay.ts";
import type { DefinitionReader } from "../definition/record-set.ts";

export interface StoredAllocations extends Allocations {
  readonly tunnel: Tunnel;
}

/** Addresses that two leaders allocated to different nodes. */
export interface AllocationConflict {
  /** Node IDs. The node that the later leader registered comes first. */
  readonly nodes: readonly [string, string];
  readonly addresses: readonly string[];
}

const parsedRecords = new WeakMap<AllocationValue, NodeRecord>();

export function toNodeRecord(value: AllocationValue): NodeRecord {
  return parsedRecords.getOrInsertComputed(value, () => readRecord(value.node));
}

export function activeNetwork(definition: DefinitionReader): ActiveNetworkValue | undefined {
  return definition.get(activeNetworkKind, ACTIVE_NETWORK_KEY);
}

export function heldAllocation(definition: DefinitionReader, id: string): NodeRecord | undefined {
  const value = definition.get(allocationKind, id);
  return value === undefined || value.released ? undefined : toNodeRecord(value);
}

export function isReleased(definition: DefinitionReader, id: string): boolean {
  return definition.get(allocationKind, id)?.released === true;
}

/** Returns the allocations in use, with the highest epoch first. All nodes compute the same order. */
export function heldAllocations(definition: DefinitionReader): NodeRecord[] {
  return [...definition.list(allocationKind)]
    .filter(([, { released }]) => !released)
    .sort(([idA, a], [idB, b]) => b.epoch - a.epoch || (idA < idB ? -1 : 1))
    .map(([, value]) => toNodeRecord(value));
}

/** Returns true if the cluster sends the traffic for the node's addresses to that node. */
export function isRouted({ assignments }: Snapshot, id: string): boolean {
  return assignments.get(id)?.body.vtep !== undefined;
}

/** Orders records for adoption, so that in a conflict the node that receives the traffic keeps the addresses. */
export function sortRoutedFirst(records: readonly NodeRecord[], view: Snapshot): NodeRecord[] {
  return records.toSorted((a, b) => Number(isRouted(view, b.id)) - Number(isRouted(view, a.id)));
}

/** Returns undefined if no leader's state has been stored. After a partition, the records may conflict. */
export function allocationsFromDefinition(definition: DefinitionReader): StoredAllocations | undefined {
  const active = activeNetwork(definition);
  if (active === undefined) return undefined;
  const { epoch, tunnel } = active;
  return { epoch, tunnel, network: readNetwork(active.network), records: heldAllocations(definition) };
}

/** An unchanged allocation is not rewritten, so a new term causes no replication traffic. */
export function storeAllocation(definition: ClusterDefinition, record: NodeRecord, epoch: number): void {
  if (Bun.deepEquals(heldAllocation(definition, record.id), record)) return;
  const storedEpoch = definition.get(allocationKind, record.id)?.epoch ?? 0;
  definition.put(allocationKind, record.id, { epoch: Math.max(epoch, storedEpoch), node: serializeRecord(record) });
}

/**
 * Adds the node's stored subnets in overlays that are neither in `network` nor removed. After a partition, an
 * allocation can reach the leader before the record that creates its overlay. Dropping such a subnet would renumber the
 * node when the overlay arrives.
 */
export function withPendingSubnets(
  definition: DefinitionReader,
  record: NodeRecord,
  network: OverlayNetwork,
): NodeRecord {
  const pending = [...(heldAllocation(definition, record.id)?.subnets ?? [])].filter(([name]) => {
    const overlay = definition.get(overlayKind, name);
    const isRemoved = overlay !== undefined && overlay.spec === undefined;
    return !isRemoved && !network.overlays.some((each) => each.name === name);
  });
  return pending.length === 0 ? record : { ...record, subnets: new Map([...record.subnets, ...pending]) };
}

export function storeRelease(definition: ClusterDefinition, id: string): void {
  definition.delete(contactKind, id);
  const value = definition.get(allocationKind, id);
  if (value === undefined || value.released) return;
  const epoch = Math.max(value.epoch, activeNetwork(definition)?.epoch ?? 0);
  definition.put(allocationKind, id, { ...value, epoch, released: true });
}

export function findConflicts(records: readonly NodeRecord[]): AllocationConflict[] {
  const holders = new Map<string, string>();
  const conflicts = new Map<string, AllocationConflict>();
  for (const record of records) {
    for (const { block } of listAllocatedBlocks(record)) {
      const address = formatPrefix(block);
      const holder = holders.get(address);
      if (holder === undefined) {
        holders.set(address, record.id);
        continue;
      }
      const pair = `${holder} ${record.id}`;
      conflicts.set(pair, {
        nodes: [holder, record.id],
        addresses: [...(conflicts.get(pair)?.addresses ?? []), address],
      });
    }
  }
  return [...conflicts.values()];
}

/** Returns the IDs of the nodes whose addresses the leader has passed to a new node ID on the same host. */
export function findReplacedNodes(definition: DefinitionReader, { records, byAddress }: Registry): string[] {
  return heldAllocations(definition).flatMap(({ id, address, vtep }) => {
    if (records.has(id)) return [];
    return records.get(byAddress.get(formatIp(address)) ?? "")?.vtep.mac === vtep.mac ? id : [];
  });
}
