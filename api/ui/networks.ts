import type { OverlayAssignment } from "../../facts/fact.ts";
import { findStatus } from "../../facts/find-status.ts";
import type { Snapshot } from "../../facts/view.ts";
import { parsePrefix } from "../../lib/address.ts";
import { compareText } from "../../lib/compare-text.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import { listNodes } from "./nodes.ts";
import { listOverlays, type Overlay } from "./overlays.ts";
import type { NetworkRow, NetworksView, NetworkView, SubnetRow } from "./shape.ts";
import { getTaskIndex } from "./task-index.ts";
import { hasWords, paginateRows, readWindow, toFactSource, WINDOW_KEYS } from "./window.ts";

/** Each half of a node's subnet reserves the network, gateway and broadcast addresses. */
const RESERVED_ADDRESSES = 3;

/** Lists all networks that nodes or tasks use, overlays first. */
export function listNetworkRows(state: ApiState): readonly NetworkRow[] {
  const snapshot = state.facts();
  const tasks = getTaskIndex(state).networks;
  const overlays = listOverlays(snapshot.assignments);
  const overlayNames = new Set(overlays.map(({ name }) => name));
  const others = [...tasks].filter(([name]) => !overlayNames.has(name)).sort(([a], [b]) => compareText(a, b));
  return [
    ...overlays.map((overlay) => toOverlayRow(overlay, tasks.get(overlay.name) ?? 0, snapshot)),
    ...others.map(([name, count]): NetworkRow => {
      return { name, kind: "other", ranges: [], isolated: false, tasks: count, failing: 0 };
    }),
  ];
}

function toOverlayRow({ name, any, parts }: Overlay, tasks: number, snapshot: Snapshot): NetworkRow {
  const allocated = parts.filter(({ overlay }) => (overlay.subnet ?? overlay.subnet6) !== undefined);
  const failing = parts.filter(({ fact, overlay }) => isFailing(fact.key, overlay, snapshot));
  const [first] = allocated;
  return {
    name,
    kind: "overlay",
    ranges: [any.range, any.range6].flatMap((range) => (range ? [range.subnet] : [])),
    isolated: any.isolated,
    ...(any.closed && { closed: any.internal ? "internal" : "closed" }),
    nodes: allocated.length,
    ...(any.range && { capacity: 2 ** (any.range.prefix - parsePrefix(any.range.subnet).length) }),
    tasks,
    failing: failing.length,
    ...(first && { fact: toFactSource(first.fact, snapshot) }),
  };
}

function isFailing(node: string, { name, refusal }: OverlayAssignment, { statuses }: Snapshot): boolean {
  return refusal !== undefined || statuses.get(`${node}/${name}`)?.body.state === "failed";
}

export function networksView(state: ApiState, query: URLSearchParams): NetworksView {
  readQuery(query, []);
  return { networks: listNetworkRows(state) };
}

/** Returns the network selected by `name` and its per-node subnets, failing nodes first. */
export function networkView(state: ApiState, query: URLSearchParams): NetworkView {
  const params = readQuery(query, [...WINDOW_KEYS, "name"]);
  const window = readWindow(params);
  const snapshot = state.facts();
  const network = listNetworkRows(state).find(({ name }) => name === params.name);
  const parts = listOverlays(snapshot.assignments).find(({ name }) => name === params.name)?.parts ?? [];
  const nodes = new Map(listNodes(state).map((node) => [node.id, node]));
  const all = parts.map(({ fact, overlay }): SubnetRow => {
    const node = nodes.get(fact.key);
    const status = findStatus(snapshot.statuses, fact.key, overlay.name);
    const error = overlay.refusal ?? status?.error;
    const size = countUsableAddresses(overlay);
    return {
      node: node?.name ?? fact.key,
      nodeId: fact.key,
      state: node?.state ?? "unknown",
      subnets: [overlay.subnet, overlay.subnet6].flatMap((each) => each ?? []),
      used: status?.containers ?? 0,
      ...(size !== undefined && { size }),
      status: overlay.refusal === undefined ? (status?.state ?? "unknown") : "refused",
      ...(error !== undefined && { error }),
      fact: toFactSource(fact, snapshot),
    };
  });
  const rank = ({ error, state: nodeState }: SubnetRow): number =>
    Number(error === undefined) + Number(nodeState === "alive");
  const found = all
    .filter((row) => hasWords(window.words, [row.node, row.nodeId, ...row.subnets]))
    .sort((a, b) => rank(a) - rank(b) || compareText(a.node, b.node));
  return { ...(network && { network }), ...paginateRows(found, window, (row) => row) };
}

/**
 * Returns the number of IPv4 addresses for containers in a node's subnet. Mesos and CNI use the lower half of the
 * subnet, and Docker uses the upper half.
 */
function countUsableAddresses({ subnet, mesosBridge, dockerBridge }: OverlayAssignment): number | undefined {
  if (subnet === undefined) return undefined;
  const half = 2 ** (31 - parsePrefix(subnet).length);
  return (Number(mesosBridge) + Number(dockerBridge)) * Math.max(0, half - RESERVED_ADDRESSES);
}
