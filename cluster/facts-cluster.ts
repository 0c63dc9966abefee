import { isQuiet } from "../facts/delta.ts";
import type { AssignmentFact } from "../facts/fact.ts";
import type { NodeView, Snapshot, ViewDelta } from "../facts/view.ts";
import { type Ip, parseIp } from "../lib/address.ts";
import type { Cluster } from "../overlay/cluster.ts";
import { clusterOf, type NodeAddresses } from "../overlay/leader/cluster-view.ts";
import { dcosNodeAddress } from "../overlay/leader/dcos-id.ts";
import { assignmentOfBody, networkOfBody } from "../overlay/leader/fact-body.ts";

/** The cluster for the node `self`, from the facts of all; undefined while this node has no assignment. Nodes that
 *  can't be reached are in it until they are forgotten. The configuration is the one in this node's own assignment:
 *  every assignment of one leadership carries it. A node that says nothing at this moment, as one that has just
 *  restarted, is where it was in the `former` cluster, and one that is still under DC/OS' daemon where that knows it.
 *  `overlayMtu` in bytes. */
export function clusterFromFacts(
  view: Snapshot,
  self: string,
  overlayMtu: number | undefined,
  former?: Cluster,
): Cluster | undefined {
  const own = view.assignments.get(self)?.body;
  const network = own && networkOfBody(own);
  if (own?.vtep === undefined || network === undefined) return undefined;
  const before = new Map(former?.nodes.map((node) => [node.name, node]));
  return clusterOf({
    networks: [network],
    assignments: assignmentsOf(view.assignments.values()),
    addressesOf: (id) => addressesIn(view, id) ?? before.get(id) ?? dcosNodeAddress(id),
    vni: own.vtep.vni,
    port: own.vtep.port,
    overlayMtu,
  });
}

/** False when all that this file makes of a snapshot is the same after the delta. */
export function concernsOverlay({ nodes, assignments }: ViewDelta): boolean {
  const read = ({ fact: { body } }: NodeView) => [body.addresses, body.speaks.overlayEpoch];
  const changed = nodes.changed.filter(({ before, after }) => !Bun.deepEquals(read(before), read(after)));
  return !isQuiet(assignments) || !isQuiet({ ...nodes, changed });
}

/** Greatest epoch of which a leader says that all its assignments are published; 0 when none does. */
export function claimedEpoch({ nodes }: Snapshot): number {
  let claimed = 0;
  for (const { fact } of nodes.values()) claimed = Math.max(claimed, fact.body.speaks.overlayEpoch ?? 0);
  return claimed;
}

/** False while a new leader's assignments are on their way and its claim, which comes after them, isn't here: what the
 *  former leader takes back may be missing then, though no node is gone. */
export function isWhole(view: Snapshot): boolean {
  const claimed = claimedEpoch(view);
  for (const { body } of view.assignments.values()) if (body.epoch > claimed) return false;
  return true;
}

function* assignmentsOf(facts: Iterable<AssignmentFact>) {
  for (const { body } of facts) yield assignmentOfBody(body);
}

function addressesIn({ nodes }: Snapshot, id: string): NodeAddresses | undefined {
  const addresses = nodes.get(id)?.fact.body.addresses.map(parseIp) ?? [];
  return underlayAddresses(addresses);
}

/** The first address of each family, IPv4 as the one to which the tunnel's packets go, where there is one. */
export function underlayAddresses(addresses: readonly Ip[]): NodeAddresses | undefined {
  const [v4, v6] = ([4, 6] as const).map((wanted) => addresses.find(({ family }) => family === wanted));
  return v4 === undefined ? v6 && { address: v6, address6: undefined } : { address: v4, address6: v6 };
}
