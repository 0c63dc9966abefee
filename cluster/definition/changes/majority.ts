import { omitUnadmitted } from "../../../history/previous-release/peers.ts";
import { ACTIVE_NETWORK_KEY, activeNetworkKind, allocationKind } from "../kinds/allocation.ts";
import { contactKind } from "../kinds/contact.ts";
import type { DefinitionReader } from "../record-set.ts";

/** Beyond this size, asking the voters about every new node would cost more than the cluster's gossip. */
const MAX_CONSULTED_VOTERS = 32;

/** A copy of the definition that can ask the other nodes. */
export interface Electorate extends DefinitionReader {
  readonly self: string;
  /** True if this node expects other nodes, but has never merged its copy with theirs. */
  readonly isStranded: boolean;
  consult(isEnough: (reached: ReadonlySet<string>) => boolean): Promise<ReadonlySet<string>>;
  listLivePeers(): { readonly direct: readonly string[]; readonly separated: readonly string[] };
}

/** Returns the IDs of the nodes that have a vote. A node counts from its admission until it leaves or is forgotten. */
export function listVoters(definition: Electorate): Set<string> {
  const contacts = definition.list(contactKind);
  if (contacts.size > 0) return omitUnadmitted(new Set(contacts.keys()), definition.list(allocationKind));
  return new Set(hasJoined(definition) ? [definition.self] : []);
}

/**
 * Returns true once a leader has allocated this node's addresses. A cluster that has never had a leader consists of the
 * nodes that have met, or of a node that expects no others.
 */
function hasJoined(definition: Electorate): boolean {
  const allocations = definition.list(allocationKind);
  if (allocations.size === 0) return !definition.isStranded;
  const own = allocations.get(definition.self);
  return own !== undefined && own.released !== true;
}

/** Returns true if this node may become a voter. Otherwise, joins could give both sides of a partition a majority. */
export async function mayVote(definition: Electorate): Promise<boolean> {
  if (!hasJoined(definition)) return false;
  const voters = listVoters(definition);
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
