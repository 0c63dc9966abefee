import { contains, type Prefix, parseIp, parsePrefix } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import type { TrieMap } from "../../lib/collections/trie.ts";
import type { AssignmentBody } from "../kinds/assignment.ts";
import type { NodeFact } from "../kinds/node.ts";

/** One address range of an overlay. */
export interface OverlayPrefix {
  readonly name: string;
  readonly prefix: Prefix;
}

export type NodeTable = TrieMap<{ readonly fact: NodeFact }>;

/** What the translation needs to know about the cluster. */
export interface Site {
  /** The ID of the view's own node. */
  readonly self: string | undefined;
  readonly overlays: readonly OverlayPrefix[];
  readonly nodes: NodeTable;
}

/** Every assignment lists all overlays of the cluster. */
export const listOverlayPrefixes = memoWeak(({ overlays, closed }: AssignmentBody): readonly OverlayPrefix[] => {
  const parse = (name: string, ranges: readonly (string | undefined)[]): OverlayPrefix[] =>
    ranges.flatMap((text) => (text === undefined ? [] : { name, prefix: parsePrefix(text) }));
  return [
    ...overlays.flatMap(({ name, range, range6 }) => parse(name, [range?.subnet, range6?.subnet])),
    ...(closed?.overlays ?? []).flatMap(({ name, v4, v6 }) => parse(name, [v4?.split(" ")[0], v6?.split(" ")[0]])),
  ];
});

export function findOverlay({ overlays }: Site, address: string): string | undefined {
  if (overlays.length === 0) return undefined;
  const ip = parseIp(address);
  return overlays.find(({ prefix }) => contains(prefix, ip))?.name;
}

/** Maps addresses and Mesos agent IDs to node IDs. If two nodes have an address, the later report wins. */
const indexNodes = memoWeak((nodes: NodeTable): ReadonlyMap<string, string> => {
  const facts = [...nodes.values()].map(({ fact }) => fact).sort((a, b) => a.observedAt - b.observedAt);
  return new Map(facts.flatMap((fact) => listHostKeys(fact).map((hostKey) => [hostKey, fact.key])));
});

/** Returns the IDs and addresses by which a Mesos master's report can name a node. */
export function listHostKeys({ body }: NodeFact): string[] {
  return [...body.speaks.agents, ...body.addresses];
}

/** Returns the first node that has one of the addresses or Mesos agent IDs. */
export function findNodeAt({ nodes }: Site, hostKeys: readonly string[]): string | undefined {
  const index = indexNodes(nodes);
  return hostKeys.map((hostKey) => index.get(hostKey)).find((node) => node !== undefined);
}
