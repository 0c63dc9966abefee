import type { Snapshot } from "../../facts/view.ts";
import type { KnownMember } from "../membership/member.ts";
import { isOutdated } from "../membership/protocol.ts";

/** The other members, grouped by whether they can exchange records now. */
export interface Peers {
  /** Maps each ID to the time at which the peer last started or became reachable. */
  readonly live: ReadonlyMap<string, number>;
  /** Live members whose node fact has not arrived, so their protocol is still unknown. */
  readonly unidentified: readonly string[];
  readonly unreachable: readonly string[];
  /** Live members with a protocol that this node refuses. */
  readonly outdated: readonly { readonly id: string; readonly name: string }[];
}

export function classifyPeers(self: string, members: Iterable<KnownMember>, nodes: Snapshot["nodes"]): Peers {
  const live = new Map<string, number>();
  const unidentified: string[] = [];
  const unreachable: string[] = [];
  const outdated: { id: string; name: string }[] = [];
  for (const { id, status, since } of members) {
    if (id === self || status === "left") continue;
    const body = nodes.get(id)?.fact.body;
    if (status !== "alive") unreachable.push(id);
    else if (body === undefined) unidentified.push(id);
    else if (isOutdated(body)) outdated.push({ id, name: body.name });
    else live.set(id, since);
  }
  return { live, unidentified, unreachable, outdated };
}
