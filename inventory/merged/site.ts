import { contains, formatPrefix, type Prefix, parseIp } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { TrieIndex } from "../../lib/collections/trie-index.ts";
import { compareText } from "../../lib/text/compare.ts";

/** One address range of an overlay. */
export interface OverlayPrefix {
  readonly name: string;
  readonly prefix: Prefix;
}

/** The fields of a node fact that the inventory reads. */
export interface NodeReport {
  readonly key: string;
  readonly observedAt: number;
  readonly body: {
    readonly name: string;
    readonly addresses: readonly string[];
    readonly authority: { readonly agents: readonly string[]; readonly arbitrates?: boolean };
  };
}

export type NodeTable = TrieMap<{ readonly fact: NodeReport }>;

/** What the translation needs to know about the cluster. */
export interface Site {
  /** The ID of the view's own node. */
  readonly self: string | undefined;
  readonly overlays: readonly OverlayPrefix[];
  readonly nodes: NodeTable;
  /** Maps addresses and Mesos agent IDs to node IDs. All sites of a view share this function. */
  readonly indexHosts: (nodes: NodeTable) => TrieIndex;
}

export function findOverlay({ overlays }: Site, address: string): string | undefined {
  if (overlays.length === 0) return undefined;
  const ip = parseIp(address);
  return overlays.find(({ prefix }) => contains(prefix, ip))?.name;
}

/** Returns a test for the addresses whose overlay can differ between two lists of ranges. */
export function createOverlayChangeTest(
  before: readonly OverlayPrefix[],
  after: readonly OverlayPrefix[],
): (address: string) => boolean {
  const describe = ({ name, prefix }: OverlayPrefix): string => `${name} ${formatPrefix(prefix)}`;
  const differing = new Set(before.map(describe)).symmetricDifference(new Set(after.map(describe)));
  const changed = [...before, ...after].filter((each) => differing.has(describe(each)));
  return (address) => {
    const ip = parseIp(address);
    return changed.some(({ prefix }) => contains(prefix, ip));
  };
}

/** Derives each index from the previous one, on demand, because only the reports of Mesos masters need it. */
export function createHostIndexer(): Site["indexHosts"] {
  let indexed: NodeTable = TrieMap.empty();
  let index = TrieIndex.EMPTY;
  return memoWeak((nodes: NodeTable): TrieIndex => {
    for (const { key, before, after } of nodes.since(indexed)) {
      for (const hostKey of before ? listHostKeys(before.fact) : []) index = index.without(hostKey, key);
      for (const hostKey of after ? listHostKeys(after.fact) : []) index = index.with(hostKey, key);
    }
    indexed = nodes;
    return index;
  });
}

/** Returns the IDs and addresses by which a Mesos master's report can name a node. */
export function listHostKeys({ body }: NodeReport): string[] {
  return [...body.authority.agents, ...body.addresses];
}

/** Returns the node with the first known address or Mesos agent ID. If two nodes have it, the later report wins. */
export function findNodeAt({ nodes, indexHosts }: Site, hostKeys: readonly string[]): string | undefined {
  const index = indexHosts(nodes);
  const holders = hostKeys.map((hostKey) => index.get(hostKey)).find(({ length }) => length > 0) ?? [];
  if (holders.length < 2) return holders[0];
  const observedAt = (node: string): number => nodes.get(node)?.fact.observedAt ?? 0;
  return holders.toSorted((a, b) => observedAt(b) - observedAt(a) || compareText(a, b))[0];
}
