import { ACTIVE_NETWORK_KEY, activeNetworkKind } from "../kinds/allocation.ts";
import { contactKind } from "../kinds/contact.ts";
import type { DefinitionReader } from "../record-set.ts";

/** Beyond this size, asking the voters about every new node would cost more than the cluster's gossip. */
const MAX_CONSULTED_VOTERS = 32;

/** A copy of the definition that can ask the other nodes. */
export interface Electorate extends DefinitionReader {
  readonly self: string;
  consult(isEnough: (reached: ReadonlySet<string>) => boolean): Promise<ReadonlySet<string>>;
  listLivePeers(): { readonly direct: readonly string[]; readonly separated: readonly string[] };
}

/** Returns the IDs of the nodes that have a vote. A node counts from its admission until it leaves or is forgotten. */
export function listVoters(definition: DefinitionReader, self: string): Set<string> {
  const contacts = definition.list(contactKind);
  return new Set(contacts.size === 0 ? [self] : contacts.keys());
}

/** Returns true if this node may become a voter. Otherwise, joins could give both sides of a partition a majority. */
export async function mayVote(definition: Electorate): Promise<boolean> {
  const voters = listVoters(definition, definition.self);
  const isEnough = (side: ReadonlySet<string>): boolean => isMajority(definition, voters, side);
  if (voters.size <= MAX_CONSULTED_VOTERS) return isEnough(await definition.consult(isEnough));
  const { direct, separated } = definition.listLivePeers();
  return isEnough(new Set([...direct, ...separated]));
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
