import type { Path } from "./fields.ts";
import { PEER_KEY } from "./format.ts";
import { DIRECTIONS, type Policy, type Selector } from "./model.ts";

/** Lists the selectors in a policy's rules, with their places in the document. */
export function listPeerSelectors(policy: Policy): { path: Path; selector: Selector }[] {
  return DIRECTIONS.flatMap((direction) =>
    (policy[direction] ?? []).flatMap(({ peers = [] }, rule) =>
      peers.flatMap((peer, index) =>
        peer.kind === "tasks" ? { path: [direction, rule, PEER_KEY[direction], index], selector: peer.selector } : [],
      ),
    ),
  );
}
