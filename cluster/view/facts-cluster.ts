import type { AssignmentFact } from "../../facts/fact.ts";
import { listOverlayLeaders } from "../../facts/node-queries.ts";
import type { NodeView, Snapshot, ViewDelta } from "../../facts/view.ts";
import { type Ip, parseIp } from "../../lib/address.ts";
import { hasNoChanges } from "../../lib/collections/delta.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { buildCluster, type NodeAddresses } from "../allocation/cluster-view.ts";
import { dcosNodeAddress } from "../allocation/dcos-id.ts";
import { assignmentFromBody, networkFromBody } from "../allocation/fact-body.ts";
import { affectsStaticAddresses, locateStaticAddresses } from "../allocation/static-addresses.ts";
import { addOtherAddresses } from "../membership/other-addresses.ts";
import type { Cluster } from "../networks/cluster.ts";

/**
 * A placeholder fact owner. While no leader publishes assignments, each node derives them from its stored allocations
 * and adds them to its view under this owner.
 */
export const STORED_OWNER = "cluster-definition";

/**
 * Builds the cluster from the view, or returns undefined if node `self` has no assignment. Every assignment includes
 * the overlay configuration, which is read from the assignment of `self`. `overlayMtu` is in bytes.
 * Unreachable nodes are included until they are forgotten. A node without a node fact, for example just after a
 * restart, keeps its address from `previous`. A node that still runs the DC/OS daemon uses its DC/OS address.
 */
export function clusterFromFacts(
  view: Snapshot,
  self: string,
  overlayMtu: number | undefined,
  previous?: Cluster,
): Cluster | undefined {
  const own = view.assignments.get(self)?.body;
  const network = own && networkFromBody(own);
  if (own?.vtep === undefined || network === undefined) return undefined;
  const before = new Map(previous?.nodes.map((node) => [node.name, node]));
  const built = buildCluster({
    networks: [network],
    assignments: view.assignments.values().map(({ body }) => parseAssignment(body)),
    addressesOf: (id) => addressesIn(view, id) ?? before.get(id) ?? dcosNodeAddress(id),
    vni: own.vtep.vni,
    port: own.vtep.port,
    overlayMtu,
  });
  const cluster = built && addOtherAddresses(built, view.nodes, before);
  if (!cluster?.overlays.some((overlay) => overlay.static !== undefined)) return cluster;
  return { ...cluster, staticNodes: locateStaticAddresses(view, cluster.overlays, self) };
}

/** Returns false if the delta cannot affect the result of any function in this file. */
export function affectsOverlay(delta: ViewDelta, current?: Cluster): boolean {
  const { nodes, assignments } = delta;
  if (affectsStaticAddresses(delta, current?.overlays ?? [])) return true;
  const overlayInputs = ({ fact: { body } }: NodeView) => [
    body.addresses,
    body.authority.overlayEpoch,
    body.encryption?.otherAddresses,
  ];
  const changed = nodes.changed.filter(
    ({ before, after }) => !Bun.deepEquals(overlayInputs(before), overlayInputs(after)),
  );
  return !hasNoChanges(assignments) || !hasNoChanges({ ...nodes, changed });
}

/** Returns the highest epoch that a leader has declared fully published, or 0 if there is none. */
export function claimedEpoch({ nodes }: Snapshot): number {
  return Math.max(0, ...listOverlayLeaders(nodes).map(({ fact }) => fact.body.authority.overlayEpoch ?? 0));
}

/**
 * Returns false while a new leader has published some assignments but has not yet declared the set complete. In that
 * interval, a live node may have no assignment, because the previous leader has already withdrawn the old assignment.
 */
export function hasCompleteAssignments(view: Snapshot): boolean {
  return findPublishedEpoch(view.assignments) <= claimedEpoch(view);
}

/**
 * Also accepts the assignments of a leader that has stopped before it declared them complete, if no known node lacks
 * one. Waiting for the next leader would freeze this node's routes for as long as the masters are down.
 */
export function hasUsableAssignments(view: Snapshot, current: Cluster | undefined): boolean {
  if (hasCompleteAssignments(view)) return true;
  const { nodes, assignments } = view;
  const claimed = claimedEpoch(view);
  const isBeingPublished = assignments
    .values()
    .some(({ owner, body }) => body.epoch > claimed && nodes.get(owner)?.liveness === "alive");
  if (isBeingPublished) return false;
  return [...nodes.keys(), ...(current?.nodes ?? []).map(({ name }) => name)].every((id) => assignments.has(id));
}

const findPublishedEpoch = TrieMap.createReducer(
  ({ owner, body }: AssignmentFact) => (owner === STORED_OWNER ? 0 : body.epoch),
  Math.max,
  0,
);

/** Most assignments are unchanged when a node joins, and the cluster keeps their parsed addresses in any case. */
const parseAssignment = memoWeak(assignmentFromBody);

function addressesIn({ nodes }: Snapshot, id: string): NodeAddresses | undefined {
  const addresses = nodes.get(id)?.fact.body.addresses.map(parseIp) ?? [];
  return underlayAddresses(addresses);
}

/** Selects the first address of each family. The tunnel uses IPv4 if available. */
export function underlayAddresses(addresses: readonly Ip[]): NodeAddresses | undefined {
  const [v4, v6] = ([4, 6] as const).map((wanted) => addresses.find(({ family }) => family === wanted));
  return v4 === undefined ? v6 && { address: v6, address6: undefined } : { address: v4, address6: v6 };
}
