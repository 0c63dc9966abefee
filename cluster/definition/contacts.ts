import type { KnownMember } from "../membership/member.ts";
import type { ClusterDefinition } from "./definition.ts";
import { contactKind } from "./kinds/contact.ts";
import type { Peers } from "./peers.ts";
import type { DefinitionReader } from "./record-set.ts";

/**
 * Stores this node's gossip endpoint and deletes the endpoints of nodes that have left. Gossip forgets an unreachable
 * member after 72 hours. The stored endpoints let gossip contact that member again. An endpoint also gives its node a
 * vote, so the first one is stored only if `isAdmitted` is set.
 */
export function updateContacts(
  definition: ClusterDefinition,
  members: Iterable<KnownMember>,
  { live }: Peers,
  isAdmitted: boolean,
): void {
  // Only the live node with the lowest ID deletes endpoints. Otherwise, every node would write its own tombstone, and a
  // large cluster would have to merge all of them.
  const isLowestId = [...live.keys()].every((peer) => peer > definition.self);
  for (const { id, address, status } of members) {
    if (id === definition.self) {
      if (isAdmitted || definition.get(contactKind, id) !== undefined) definition.put(contactKind, id, address);
    } else if (status === "left" && isLowestId) definition.delete(contactKind, id);
  }
}

/** Returns the nodes among `ids` that have left. Their allocations remain, even after gossip has forgotten them. */
export function listDeparted(
  definition: DefinitionReader,
  members: Iterable<KnownMember>,
  ids: readonly string[],
): string[] {
  const statuses = new Map(Array.from(members, ({ id, status }) => [id, status]));
  return ids.filter((id) => statuses.get(id) === "left" || (statuses.get(id) !== "alive" && hasLeft(definition, id)));
}

/** Returns true if the node's endpoint was deleted, because the node has left or an operator has removed it. */
export function hasLeft(definition: DefinitionReader, id: string): boolean {
  const record = definition.record(contactKind, id);
  return record !== undefined && record.value === undefined;
}
