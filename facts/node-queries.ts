import { TrieMap } from "../lib/collections/trie.ts";
import type { NodeView } from "./view.ts";

// These queries run after every change of a node, so their cost must not grow with the cluster.

/** Lists the nodes with the master role, whether or not they are alive. */
export const listMasters = TrieMap.createFilter(({ fact }: NodeView) => fact.body.role === "master");

/** Lists the current and former overlay leaders whose assignments are still published. */
export const listOverlayLeaders = TrieMap.createFilter(
  ({ fact }: NodeView) => (fact.body.authority.overlayEpoch ?? 0) > 0,
);

/** Lists the nodes that publish problems. */
export const listTroubledNodes = TrieMap.createFilter(({ fact }: NodeView) => (fact.body.troubles?.length ?? 0) > 0);
