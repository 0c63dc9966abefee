import type { KnownMember } from "../member.ts";
import type { ClusterDefinition } from "./definition.ts";
import { contactKind } from "./kinds/contact.ts";
import type { Peers } from "./peers.ts";

/**
 * Stores this node's gossip endpoint and deletes the endpoints of nodes that have left. Gossip forgets a member after
 * 72 hours, and then uses these endpoints to find the member again.
 */
export function updateContacts(definition: ClusterDefinition, members: Iterable<KnownMember>, { live }: Peers): void {
  // One writer is enough, and it spares a large cluster from merging a tombstone from every node.
  const isLowestId = [...live.keys()].every((peer) => peer > definition.self);
  for (const { id, address, status } of members) {
    if (id === definition.self) definition.put(contactKind, id, address);
    else if (status === "left" && isLowestId) definition.delete(contactKind, id);
  }
}
