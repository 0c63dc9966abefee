import { formatHolders, type HolderCount } from "./holders.ts";
import { formatSet, type RangeSet, sizeOfSet } from "./range.ts";

/**
 * Describes an exhausted range set for ADD and STATUS: the reference plugin's message, followed by the network, pool
 * size and largest holders. `index` is the set's position in the configuration.
 */
export function describeExhaustion(
  network: string,
  index: number,
  set: RangeSet,
  holders: readonly HolderCount[],
): string {
  const pool = `failed to allocate for range ${index}: no IP addresses available in range set: ${formatSet(set)}`;
  const size = sizeOfSet(set);
  return `${pool} (network ${network}, ${size} ${size === 1n ? "address" : "addresses"}; ${formatHolders(holders)})`;
}

export const EXHAUSTED_REMEDY =
  "remove containers, widen the range, or release the addresses of deleted containers (see `dcos-net ipam show`)";
