import { memoWeak } from "../lib/collections/memo.ts";
import { TrieMap } from "../lib/collections/trie.ts";

/**
 * The state of a node's host, as the local node's probes find it. `host-only` means that the host answers at its own
 * address, but not through the tunnel.
 */
export type HostState = "serving" | "host-only" | "silent";

/** A workload or task in the view. */
export interface Flagged {
  /** Set by each node's view if that node cannot reach the container, and never published. */
  readonly reachable?: false;
}

export function isReachable({ reachable }: Flagged): boolean {
  return reachable !== false;
}

/** Returns the same copy for each call, because the view detects changes by object identity. */
export const markUnreachable = memoWeak((fact: Flagged) => ({ ...fact, reachable: false })) as <F extends Flagged>(
  fact: F,
) => F;

export const countUnreachable = TrieMap.createCounter((fact: Flagged) => !isReachable(fact));

/** Returns the matching items, or all items if none matches. */
export function prefer<T>(items: readonly T[], matches: (item: T) => boolean): readonly T[] {
  const matching = items.filter(matches);
  return matching.length > 0 ? matching : items;
}
