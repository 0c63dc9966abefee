import type { NodeBody } from "../../facts/kinds/node.ts";
import type { NodeView } from "../../facts/view.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import type { KnownMember } from "../membership/member.ts";
import type { NodeFacts } from "../view/node-facts.ts";
import { isNewer, type RotationVersion } from "./rotation.ts";

/** The membership and facts that this node has from gossip. */
export interface Roster extends Pick<NodeFacts, "id" | "view"> {
  members(): Iterable<KnownMember>;
  isAlive(id: string): boolean;
}

export function findMember(roster: Roster, node: string): KnownMember | undefined {
  return [...roster.members()].find(({ id }) => id === node);
}

export function findNodeBody(roster: Roster, node: string): NodeBody | undefined {
  return roster.view.snapshot().nodes.get(node)?.fact.body;
}

const NO_ROTATION: RotationVersion = { generation: 0, id: "" };

export const findNewestRotation = TrieMap.createReducer(
  ({ fact }: NodeView): RotationVersion => fact.body.keys?.rotation ?? NO_ROTATION,
  (a, b) => (isNewer(b, a) ? b : a),
  NO_ROTATION,
);
