import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { findStatus } from "../../facts/find-status.ts";
import type { Snapshot } from "../../facts/view.ts";
import { parsePrefix } from "../../lib/address.ts";
import { compareText } from "../../lib/text/compare.ts";
import { listOverlays, type Overlay } from "./overlays.ts";
import { assessPool, findFullestPool, listPools, measurePool } from "./pools.ts";
import { toProblems } from "./problems.ts";
import type { AddressPool, NetworkRow, NetworksView, NetworkView, SubnetRow } from "./shape.ts";
import {
  type Assessment,
  assessAs,
  assessFindings,
  combine,
  OK,
  rankCondition,
  toVerdict,
  Verdicts,
} from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, toFactSource, WINDOW_KEYS } from "./window.ts";
import { getWorkloadIndex } from "./workload-index.ts";

type Part = Overlay["parts"][number];

/** One node's share of an overlay. */
interface Subnet extends Part {
  readonly node: string;
  readonly pools: readonly AddressPool[];
  readonly assessment: Assessment;
}

interface Network {
  readonly row: NetworkRow;
  readonly assessment: Assessment;
  readonly subnets: readonly Subnet[];
}

/** Lists all networks that nodes or workloads use, overlays first. */
export function listNetworks(state: ApiState, verdicts: Verdicts): readonly Network[] {
  const snapshot = state.facts();
  const tasks = getWorkloadIndex(state).networks;
  const overlays = listOverlays(snapshot.assignments);
  const overlayNames = new Set(overlays.map(({ name }) => name));
  const others = [...tasks].filter(([name]) => !overlayNames.has(name)).sort(([a], [b]) => compareText(a, b));
  return [
    ...overlays.map((overlay) => toNetwork(overlay, tasks.get(overlay.name) ?? 0, snapshot, verdicts)),
    ...others.map(([name, count]): Network => {
      const assessment = assessFindings(verdicts.about("network", name));
      const row = { name, kind: "other", ranges: [], isolated: false, tasks: count, ...toVerdict(assessment) } as const;
      return { row, assessment, subnets: [] };
    }),
  ];
}

export function listNetworkRows(state: ApiState, verdicts: Verdicts): readonly NetworkRow[] {
  return listNetworks(state, verdicts).map(({ row }) => row);
}

function toNetwork({ name, any, parts }: Overlay, tasks: number, snapshot: Snapshot, verdicts: Verdicts): Network {
  const subnets = parts.map((part) => toSubnet(part, snapshot, verdicts));
  const allocated = parts.filter(({ overlay }) => (overlay.subnet ?? overlay.subnet6) !== undefined);
  const [first] = allocated;
  const impaired = subnets.filter(({ assessment }) => ["failing", "degraded"].includes(assessment.condition));
  const assessment = combine(
    ...impaired.map(({ node, assessment: each }) =>
      each.state.split(" ").includes(node) ? each : { ...each, state: `${node}: ${each.state}` },
    ),
    assessFindings(verdicts.about("network", name)),
  );
  const fullest = findFullestPool(subnets.flatMap(({ node, pools }) => pools.map((pool) => ({ ...pool, node }))));
  const endpoints = first?.fact.body.vtep?.ip;
  // Each node needs both a subnet and a tunnel endpoint.
  const capacity = Math.min(
    any.range === undefined ? Infinity : 2 ** (any.range.prefix - parsePrefix(any.range.subnet).length),
    endpoints === undefined ? Infinity : 2 ** (32 - parsePrefix(endpoints).length) - 2,
  );
  const row: NetworkRow = {
    name,
    kind: "overlay",
    ranges: [any.range, any.range6].flatMap((range) => (range ? [range.subnet] : [])),
    isolated: any.isolated,
    ...(any.closed && { closed: any.internal ? "internal" : "closed" }),
    nodes: allocated.length,
    ...(Number.isFinite(capacity) && { capacity }),
    tasks,
    ...toVerdict(assessment),
    ...(fullest && { fullest }),
    ...(first && { fact: toFactSource(first.fact, snapshot) }),
  };
  return { row, assessment, subnets };
}

function toSubnet(part: Part, snapshot: Snapshot, verdicts: Verdicts): Subnet {
  const { fact, overlay } = part;
  const status = findStatus(snapshot.statuses, fact.key, overlay.name);
  return {
    ...part,
    node: snapshot.nodes.get(fact.key)?.fact.body.name ?? fact.key,
    pools: listPools(overlay, status),
    assessment: assessSubnet(fact.key, overlay, snapshot, verdicts),
  };
}

/** Assesses one node's share of an overlay. */
export function assessSubnet(
  node: string,
  overlay: Part["overlay"],
  { statuses, nodes }: Snapshot,
  verdicts: Verdicts,
): Assessment {
  if (overlay.refusal !== undefined) return assessAs("failing", `refused: ${overlay.refusal}`);
  const view = nodes.get(node);
  if (view?.liveness === "unreachable") {
    const { findings } = assessFindings(verdicts.about("node", node));
    return {
      condition: "degraded",
      state: view.host === "serving" ? "agent unreachable" : "node unreachable",
      findings,
    };
  }
  const status = findStatus(statuses, node, overlay.name);
  const reported = {
    ok: OK,
    configuring: assessAs("degraded", "configuring"),
    failed: assessAs("failing", `failed: ${status?.error ?? "no cause reported"}`),
    unknown: assessAs("unknown", "unknown"),
  }[status?.state ?? "unknown"];
  const findings = verdicts
    .about("network", overlay.name)
    .filter(({ owner, subjects }) => owner === node || subjects.some(({ type, id }) => type === "node" && id === node));
  const pool = assessPool(findFullestPool(listPools(overlay, status)));
  return combine(reported, pool, verdicts.assessPath(node), assessFindings(findings));
}

export function networksView(state: ApiState, query: URLSearchParams): NetworksView {
  const window = readWindow(readQuery(query, ["sort"]));
  return {
    networks: sortRows(listNetworkRows(state, new Verdicts(state)), window, {
      name: ({ name }) => name,
      state: rankCondition,
      nodes: ({ nodes = 0 }) => nodes,
      usage: ({ fullest }) => (fullest === undefined ? 0 : measurePool(fullest)),
      tasks: ({ tasks }) => tasks,
    }),
  };
}

/** Returns the network selected by `name` and its per-node subnets, failing nodes first. */
export function networkView(state: ApiState, query: URLSearchParams): NetworkView {
  const params = readQuery(query, [...WINDOW_KEYS, "name"]);
  const window = readWindow(params);
  const network = listNetworks(state, new Verdicts(state)).find(({ row }) => row.name === params.name);
  const listSubnets = ({ overlay }: Subnet): string[] =>
    [overlay.subnet, overlay.subnet6].flatMap((each) => each ?? []);
  const found = (network?.subnets ?? [])
    .filter((subnet) => hasWords(window.words, [subnet.node, subnet.fact.key, ...listSubnets(subnet)]))
    .sort((a, b) => rankCondition(a.assessment) - rankCondition(b.assessment) || compareText(a.node, b.node));
  const sorted = sortRows(found, window, {
    name: ({ node }) => node,
    state: ({ assessment }) => rankCondition(assessment),
    subnets: (subnet) => listSubnets(subnet)[0] ?? "",
    usage: ({ pools }) => Math.max(0, ...pools.map(measurePool)),
  });
  const toRow = (subnet: Subnet): SubnetRow => ({
    node: subnet.node,
    nodeId: subnet.fact.key,
    ...toVerdict(subnet.assessment),
    subnets: listSubnets(subnet),
    pools: subnet.pools,
    fact: toFactSource(subnet.fact, state.facts()),
  });
  return {
    ...(network && { network: network.row }),
    findings: toProblems(network?.assessment.findings ?? [], state),
    ...paginateRows(sorted, window, toRow),
  };
}
