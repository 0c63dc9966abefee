import { formatIp, formatPrefix } from "../../lib/address.ts";
import { isDcosNodeId } from "./dcos-id.ts";
import type { DcosAllocations } from "./dcos-state.ts";
import { blockProblem } from "./pool.ts";
import { dropObsoleteAllocations } from "./reconfigure.ts";
import { listAllocatedBlocks, type NodeRecord, type Registry } from "./registry.ts";

/** The changes that bring the registry in line with the Mesos overlay module. */
export interface FollowPlan {
  /** New and changed records. They fit the registry once the `dropped` and changed records are removed. */
  readonly records: readonly NodeRecord[];
  /** IDs of the hosts that the module no longer lists. */
  readonly dropped: readonly string[];
  /** One message for each allocation that cannot be imported. */
  readonly problems: readonly string[];
}

/**
 * Compares the registry with the module's complete state. The module's allocations take precedence, with one
 * exception: addresses are never taken from a node that the module does not list, if that node is running or joined
 * without DC/OS. Such a node's containers would lose their connectivity.
 */
export function planFollow(registry: Registry, state: DcosAllocations, isAlive: (id: string) => boolean): FollowPlan {
  const listed = new Set(state.records.map(({ id }) => id));
  const dropped = new Set(
    [...registry.records.keys()].filter((id) => isDcosNodeId(id) && !listed.has(id) && !isAlive(id)),
  );
  const changed = new Map<string, NodeRecord>();
  for (const record of state.records) {
    const known = registry.records.get(record.id);
    const merged = mergeRecord(known, dropObsoleteAllocations(record, registry.network), state);
    if (!Bun.deepEquals(known, merged) && !isInherited(registry, merged)) changed.set(record.id, merged);
  }
  const problems: string[] = [];
  // A rejected host keeps its previous record, which may in turn block another host.
  for (let before = -1; changed.size > 0 && before !== changed.size;) {
    before = changed.size;
    const holders = indexHolders(registry.records.values().filter(({ id }) => !dropped.has(id) && !changed.has(id)));
    for (const record of changed.values()) {
      const problem = findProblem(registry, record, holders);
      if (problem === undefined) continue;
      problems.push(`${formatIp(record.address)}: ${problem}`);
      changed.delete(record.id);
    }
  }
  return { records: [...changed.values()], dropped: [...dropped], problems };
}

/** Keeps the fields that a migrated node reports itself, and its subnets in overlays that DC/OS does not manage. */
function mergeRecord(known: NodeRecord | undefined, record: NodeRecord, { network }: DcosAllocations): NodeRecord {
  if (known === undefined) return record;
  const own = [...known.subnets].filter(([name]) => !network.overlays.some((overlay) => overlay.name === name));
  return { ...known, vtep: record.vtep, subnets: new Map([...own, ...record.subnets]) };
}

/** Returns true if the host was reinstalled and joined under a new node ID, which has inherited the allocation. */
function isInherited({ records, byAddress }: Registry, { id, address, vtep }: NodeRecord): boolean {
  const holder = records.get(byAddress.get(formatIp(address)) ?? "");
  return holder !== undefined && holder.id !== id && holder.vtep.mac === vtep.mac;
}

function indexHolders(records: Iterable<NodeRecord>): Map<string, string> {
  const holders = new Map<string, string>();
  for (const record of records) {
    for (const { block } of listAllocatedBlocks(record)) holders.set(formatPrefix(block), record.id);
  }
  return holders;
}

function findProblem(
  { pools }: Registry,
  record: NodeRecord,
  holders: ReadonlyMap<string, string>,
): string | undefined {
  for (const { key, block } of listAllocatedBlocks(record)) {
    const pool = pools.get(key);
    const outside = pool === undefined ? `${key} is not configured` : blockProblem(pool, block);
    if (outside !== undefined) return outside;
    const holder = holders.get(formatPrefix(block));
    if (holder === undefined) continue;
    const remedy = isDcosNodeId(holder)
      ? "restart Mesos on that node so that it registers again, or shut the node down"
      : `remove that node from the cluster and run \`dcos-net node forget ${holder}\``;
    return `DC/OS allocated ${formatPrefix(block)} to this host, but node ${holder} uses these addresses; ${remedy}`;
  }
  return undefined;
}
