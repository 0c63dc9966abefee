import { ACTIVE_NETWORK_KEY, activeNetworkKind } from "../kinds/allocation.ts";
import { contactKind } from "../kinds/contact.ts";
import type { DefinitionReader } from "../record-set.ts";

/** Returns the IDs of all nodes that store the definition. A node counts until it leaves or is forgotten. */
export function listVoters(definition: DefinitionReader, self: string): Set<string> {
  return new Set([self, ...definition.list(contactKind).keys()]);
}

/** The side of the last known leader wins a tie, so that one of two nodes can still make changes. */
export function isMajority(
  definition: DefinitionReader,
  voters: ReadonlySet<string>,
  side: ReadonlySet<string>,
): boolean {
  // A large cluster asks after each of thousands of answers.
  if (2 * side.size < voters.size) return false;
  const margin = 2 * side.intersection(voters).size - voters.size;
  const leader = definition.get(activeNetworkKind, ACTIVE_NETWORK_KEY)?.leader;
  return margin > 0 || (margin === 0 && leader !== undefined && side.has(leader));
}
