import { formatPrefix, type Prefix } from "../../lib/address.ts";
import type { ReleasedBlocks } from "../allocation/register.ts";
import { listAllocatedBlocks } from "../allocation/registry.ts";
import { allocationKind } from "../definition/kinds/allocation.ts";
import { APPOINTMENT_KEY, appointmentKind } from "../definition/kinds/leadership.ts";
import type { DefinitionReader } from "../definition/record-set.ts";
import { type Lane, laneOf } from "../networks/lane.ts";
import { leadersWithAssignments, type MastersContext, nodeEpoch } from "./context.ts";
import { heldAllocation, toNodeRecord } from "./records.ts";

/**
 * Returns this master's lane if another master may be allocating too. Only an appointment creates a second master, and
 * only a node that is not alive here can be one. Forgotten nodes count, because a partition makes a master look lost.
 * Of all the masters in a partitioned cluster, at most the one that was never appointed therefore has no lane.
 */
export function findLane({ member, definition }: Pick<MastersContext, "member" | "definition">): Lane | undefined {
  const appointment = definition.get(appointmentKind, APPOINTMENT_KEY);
  if (appointment === undefined) return undefined;
  // An engine elects one leader among its own masters, so only the leader of an earlier store can compete.
  const candidates =
    appointment.store === "file"
      ? [...definition.list(allocationKind).keys()]
      : leadersWithAssignments(member).flatMap((node) => (nodeEpoch(node) <= appointment.epoch ? node.key : []));
  if (candidates.every((id) => id === member.id || member.isAlive(id))) return undefined;
  // Two promotions in one partition can have the same epoch, but no two nodes have the same tunnel address.
  return laneOf(heldAllocation(definition, member.id)?.vtep.ip.value ?? BigInt(Bun.hash.crc32(member.id)));
}

/** The definition keeps the allocations of forgotten nodes, so every later leader knows these blocks. */
export function listReleasedBlocks(definition: DefinitionReader): ReleasedBlocks {
  const versionOf = (id: string): number => definition.record(allocationKind, id)?.version ?? 0;
  const released = [...definition.list(allocationKind)].filter(([, value]) => value.released);
  const byPool = new Map<string, Map<string, Prefix>>();
  const holders = new Map<string, string>();
  for (const [id, value] of released.sort(([a], [b]) => versionOf(a) - versionOf(b))) {
    for (const { key, block } of listAllocatedBlocks(toNodeRecord(value))) {
      const blocks = byPool.getOrInsertComputed(key, () => new Map());
      const name = `${key} ${formatPrefix(block)}`;
      // Only the latest release of a block counts.
      blocks.delete(holders.get(name) ?? "");
      blocks.set(id, block);
      holders.set(name, id);
    }
  }
  return byPool;
}
