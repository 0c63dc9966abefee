import { findLeader } from "../../agent/http/nodes.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { KnownMember } from "../../cluster/membership/member.ts";
import { findStatus } from "../../facts/find-status.ts";
import type { Snapshot } from "../../facts/view.ts";
import { compareText } from "../../lib/text/compare.ts";
import { ENCRYPTION_STATE } from "../../overlay/encryption/api/encryption.ts";
import { indexTunnels, type PeerEncryption } from "../../overlay/encryption/status.ts";
import { isLossy } from "../../services/reachability/loss.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import { assessSubnet } from "./networks.ts";
import { listPools } from "./pools.ts";
import { toProblems } from "./problems.ts";
import type { NodePath, NodeRow, NodeState, NodesView, NodeView } from "./shape.ts";
import {
  type Assessment,
  assessAs,
  assessFindings,
  combine,
  isSilent,
  OK,
  rankCondition,
  toVerdict,
  Verdicts,
} from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, toFactSource, toSortKey, WINDOW_KEYS } from "./window.ts";
import { getWorkloadIndex } from "./workload-index.ts";
import { findDrain } from "./workloads.ts";

/** Sort order, most urgent first. */
const ORDER: readonly NodeState[] = ["unreachable", "unknown", "left", "remembered", "alive"];

const AGENT_ABSENT = { condition: "degraded", state: "agent unreachable, host serving" } as const;

/** The fields needed to sort and filter nodes. Full rows are built only for the visible page. */
export interface ListedNode {
  readonly id: string;
  readonly name: string;
  readonly state: NodeState;
  readonly assessment: Assessment;
}

/**
 * Lists all nodes. Nodes that are not alive come first, followed by live nodes with problems. Ties are sorted by name.
 */
export function listNodes(state: ApiState, verdicts: Verdicts): ListedNode[] {
  const { nodes, assignments, statuses } = state.facts();
  const failures = new Map<string, string>();
  for (const { owner, body } of statuses.values())
    if (body.state === "failed")
      failures.set(owner, findStatus(statuses, owner, body.overlay)?.error ?? `${body.overlay} failed`);
  for (const [id, { body }] of assignments) {
    const refusal =
      body.refusal ?? listOverlayAssignments(body).find((overlay) => overlay.refusal !== undefined)?.refusal;
    if (refusal !== undefined) failures.set(id, refusal);
  }
  const members = indexMembers(state);
  const ids = new Set([...members.keys(), ...nodes.keys(), ...assignments.keys()]);
  return Array.from(ids, (id) => {
    const name = nodes.get(id)?.fact.body.name ?? id;
    const membership = members.get(id)?.status ?? "unknown";
    const assessment =
      membership === "unreachable" && nodes.get(id)?.host === "serving"
        ? { ...assessFindings(verdicts.about("node", id)), ...AGENT_ABSENT }
        : assessNode(id, membership, failures.get(id), verdicts);
    const listed: ListedNode = { id, name, state: membership, assessment };
    return { listed, rank: nodeSortRank(listed), sortable: toSortKey(name) };
  })
    .sort((a, b) => a.rank - b.rank || compareText(a.sortable, b.sortable))
    .map(({ listed }) => listed);
}

function assessNode(id: string, state: NodeState, failure: string | undefined, verdicts: Verdicts): Assessment {
  const found = assessFindings(verdicts.about("node", id));
  if (state !== "alive") return { ...found, condition: state === "unreachable" ? "failing" : "unknown", state };
  // Probes alone show a dead tunnel if the finding names this node as the cause.
  const path = verdicts.assessPath(id);
  return combine(
    assessAs("ok", state),
    path.condition === "failing" ? path : OK,
    found,
    failure === undefined ? OK : assessAs("degraded", failure),
  );
}

function nodeSortRank({ state, assessment }: ListedNode): number {
  return ORDER.indexOf(state) + (state === "alive" ? rankCondition(assessment) : 0);
}

/** Returns the gossip members by ID. */
function indexMembers(state: ApiState): ReadonlyMap<string, KnownMember & { readonly status: NodeState }> {
  const members = new Map<string, KnownMember & { readonly status: NodeState }>();
  for (const member of state.members()) {
    const { status } = member;
    if (status !== "forgotten") members.set(member.id, { ...member, status });
  }
  return members;
}

export function countStates(nodes: readonly ListedNode[]): Record<NodeState, number> {
  const states: Record<NodeState, number> = { alive: 0, remembered: 0, unreachable: 0, left: 0, unknown: 0 };
  for (const node of nodes) states[node.state] += 1;
  return states;
}

export function nodesView(state: ApiState, query: URLSearchParams): NodesView {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const verdicts = new Verdicts(state);
  const all = listNodes(state, verdicts);
  const snapshot = state.facts();
  const found =
    window.words.length === 0 ? all : all.filter((node) => hasWords(window.words, nodeSearchTerms(node, snapshot)));
  const workloadIndex = getWorkloadIndex(state);
  const factOf = ({ id }: ListedNode) => snapshot.nodes.get(id)?.fact;
  const sorted = sortRows(found, window, {
    name: ({ name }) => name,
    state: nodeSortRank,
    address: (node) => factOf(node)?.body.addresses[0] ?? "",
    tasks: (node) => workloadIndex.countOnNode(node.id),
    version: (node) => factOf(node)?.body.versions["dcos-net"] ?? "",
  });
  return { states: countStates(all), ...paginateRows(sorted, window, createRowBuilder(state, verdicts)) };
}

/** Returns a node's search terms. */
export function nodeSearchTerms({ id, name, state }: ListedNode, { nodes, assignments }: Snapshot): string[] {
  const body = nodes.get(id)?.fact.body;
  const subnets = listOverlayAssignments(assignments.get(id)?.body).flatMap(({ subnet }) => subnet ?? []);
  return [name, id, state, body?.role ?? "", ...(body?.addresses ?? []), ...subnets];
}

/** Returns the details of the node selected by `id`. Omits `node` if the ID is unknown. */
export function nodeView(state: ApiState, query: URLSearchParams): NodeView {
  const { id = "" } = readQuery(query, ["id"]);
  const snapshot = state.facts();
  const verdicts = new Verdicts(state);
  const listed = listNodes(state, verdicts).find((each) => each.id === id);
  const node = listed && createRowBuilder(state, verdicts)(listed);
  const fact = snapshot.nodes.get(id)?.fact;
  const assignment = snapshot.assignments.get(id);
  return {
    ...(node && { node }),
    addresses: fact?.body.addresses ?? [],
    versions: fact?.body.versions ?? {},
    overlays: listOverlayAssignments(assignment?.body).map((overlay) => ({
      name: overlay.name,
      subnets: [overlay.subnet, overlay.subnet6].flatMap((each) => each ?? []),
      pools: listPools(overlay, findStatus(snapshot.statuses, id, overlay.name)),
      ...toVerdict(assessSubnet(id, overlay, snapshot, verdicts)),
    })),
    findings: toProblems(listed?.assessment.findings ?? [], state),
    ...(assignment && { assignment: toFactSource(assignment, snapshot) }),
  };
}

/** Returns a function that builds node rows from the current state. */
function createRowBuilder(state: ApiState, verdicts: Verdicts): (node: ListedNode) => NodeRow {
  const snapshot = state.facts();
  const workloadIndex = getWorkloadIndex(state);
  const members = indexMembers(state);
  const leader = findLeader(state)?.id;
  const tunnels = indexTunnels(ENCRYPTION_STATE.read(state)?.status());
  return ({ id, name, state: membership, assessment }) => {
    const fact = snapshot.nodes.get(id)?.fact;
    const assignment = snapshot.assignments.get(id);
    const member = members.get(id);
    const path = verdicts.pathTo(id);
    const drained = findDrain(`node/${id}`, snapshot)?.body.since;
    const vtep = assignment?.body.vtep;
    const overlays = listOverlayAssignments(assignment?.body);
    return {
      id,
      name,
      membership,
      ...toVerdict(assessment),
      role: fact?.body.role ?? "unknown",
      ...(member && { since: member.since }),
      address: fact?.body.addresses[0] ?? "",
      subnets: overlays.flatMap(({ subnet, subnet6 }) => [subnet, subnet6].flatMap((each) => each ?? [])),
      ...(vtep && { tunnel: vtep.ip }),
      tasks: workloadIndex.countOnNode(id),
      version: fact?.body.versions["dcos-net"] ?? "",
      ...(drained !== undefined && { drained }),
      ...(id === leader && { leader: true }),
      ...(id === state.self.id && { self: true }),
      ...toEncryptionField(tunnels.get(id)),
      ...(path && { path: toNodePath(path, state.now()) }),
      ...(fact && { fact: toFactSource(fact, snapshot) }),
      ...(assignment && { assignment: toFactSource(assignment, snapshot) }),
    };
  };
}

/** Omits the time of the last handshake, which would trigger an event every two minutes for each peer. */
function toEncryptionField(tunnel: PeerEncryption | undefined): Pick<NodeRow, "encryption"> {
  return tunnel === undefined
    ? {}
    : { encryption: { state: tunnel.state, ...(tunnel.cause && { cause: tunnel.cause }) } };
}

function toNodePath(path: PathObservation, now: number): NodePath {
  const { sent, lost, delayMs, silentMs, full, dropsPings } = path;
  if (dropsPings) return { condition: "ok", sent, lost, dropsPings };
  const isNarrow = full?.passes === false;
  const condition = isSilent(path) ? "failing" : isLossy(path) || isNarrow ? "degraded" : "ok";
  return {
    condition,
    sent,
    lost,
    // Round to 0.1 ms so that jitter does not trigger an event on every refresh.
    ...(delayMs !== undefined && { delayMs: Math.round(delayMs * 10) / 10 }),
    ...(full && { full: { bytes: full.bytes, passes: full.passes } }),
    // Round to seconds, because the calculated start time varies slightly between refreshes.
    ...(silentMs !== undefined && { silentSince: Math.round((now - silentMs) / 1000) * 1000 }),
  };
}
