import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Drain } from "../../facts/drain.ts";
import type { Snapshot } from "../../facts/view.ts";
import { matchWorkloads } from "../../inventory/find.ts";
import { formatPortRange, mergePortRanges, type PortRange } from "../../inventory/port-ranges.ts";
import type { Workload } from "../../inventory/workload.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { toCoverage } from "./gaps.ts";
import { readSelection } from "./policies.ts";
import type { WorkloadRow, WorkloadsView } from "./shape.ts";
import { type Assessment, assessAs, combine, OK, toVerdict, Verdicts } from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, toFactSource, WINDOW_KEYS } from "./window.ts";
import { getWorkloadIndex, type IndexedWorkload, SORT_RANK, summarizeWorkload } from "./workload-index.ts";

const FILTERS = ["node", "network", "group", "service", "policy"] as const;

/** Returns all workloads, most urgent first, with conditions that include the findings. */
export function listWorkloads(state: ApiState, verdicts: Verdicts): readonly IndexedWorkload[] {
  const { sorted } = getWorkloadIndex(state);
  if (!verdicts.mayAffectWorkloads) return sorted;
  const assessed = sorted.map((entry) => {
    if (entry.isReachable && verdicts.assessWorkload(entry) === OK) return entry;
    return { ...entry, condition: assessIndexedWorkload(entry, verdicts).condition };
  });
  return assessed.sort((a, b) => SORT_RANK[a.condition] - SORT_RANK[b.condition]);
}

export function assessIndexedWorkload(entry: IndexedWorkload, verdicts: Verdicts): Assessment {
  if (!entry.isReachable) return verdicts.assessUnreachable(entry.node, "unknown");
  const reported = assessReportedState(entry);
  const own = entry.excluded === undefined ? reported : assessAs(reported.condition, entry.excluded);
  return combine(own, verdicts.assessWorkload(entry));
}

/** Assesses the state that the runtime and the health check report. */
export function assessReportedState({ state, health }: Pick<Workload, "state" | "health">): Assessment {
  if (health === "unhealthy") return assessAs("failing", "unhealthy");
  if (state === "running") return assessAs("ok", health === "unknown" ? "running" : health);
  return assessAs("degraded", state === "killing" ? "stopping" : "starting");
}

/** Returns the IDs of the workloads that a command would select for the search text. */
export function findNamedIds({ inventory }: Snapshot, search = ""): Set<string> {
  const word = search.trim();
  return new Set(word === "" ? [] : matchWorkloads(inventory, word).map(({ id }) => id));
}

/** Lists workloads, most urgent first. The filter `node` is an ID, and the other filters are names. */
export async function workloadsView(state: ApiState, query: URLSearchParams): Promise<WorkloadsView> {
  const params = readQuery(query, [...WINDOW_KEYS, ...FILTERS]);
  const window = readWindow(params);
  const selection = params.policy === undefined ? undefined : await readSelection(state, params.policy);
  const snapshot = state.facts();
  const { network, node, group, service } = params;
  const verdicts = new Verdicts(state);
  const index = getWorkloadIndex(state);
  const all = listWorkloads(state, verdicts);
  const named = findNamedIds(snapshot, params.search);
  const matchesFilters = (entry: IndexedWorkload): boolean =>
    (node === undefined || entry.node === node) &&
    (group === undefined || entry.group === group) &&
    (service === undefined || entry.service === service) &&
    (selection === undefined || selection.value?.has(entry.id) === true) &&
    (network === undefined || entry.networks.includes(network)) &&
    (window.words.length === 0 || named.has(entry.id) || hasWords(window.words, [index.readSearchText(entry)]));
  const isUnfiltered = FILTERS.every((name) => params[name] === undefined) && window.words.length === 0;
  const sorted = sortRows(isUnfiltered ? all : all.filter(matchesFilters), window, {
    name: (entry) => entry.service,
    state: ({ condition }) => SORT_RANK[condition],
    node: (entry) => snapshot.nodes.get(entry.node)?.fact.body.name ?? "",
    address: ({ address = "" }) => address,
    group: (entry) => entry.group,
  });
  const page = paginateRows(sorted, window, ({ id }) => snapshot.inventory.get(id));
  const rows = page.rows.flatMap((each) => (each ? toWorkloadRow(each, snapshot, verdicts) : []));
  return { ...page, rows, ...(selection && { coverage: toCoverage(selection, () => []) }) };
}

export function toWorkloadRow(workload: Workload, snapshot: Snapshot, verdicts: Verdicts): WorkloadRow {
  const { service, group, instance, runtime, node, nodeName, addresses, ports, tasks } = workload;
  const entry = summarizeWorkload(workload);
  const drained = findDrain(`task/${entry.key}`, snapshot) ?? findDrain(`node/${node}`, snapshot);
  return {
    key: entry.key,
    name: service,
    group,
    instance,
    runtime,
    ...toVerdict(assessIndexedWorkload(entry, verdicts)),
    node: nodeName,
    nodeId: node,
    addresses: addresses.map(({ address }) => address),
    networks: entry.networks,
    ports: mergePortRanges(ports).map(formatPort),
    vips: [...new Set(ports.flatMap(({ vips }) => vips))],
    ...(drained && { drained: drained.body.since }),
    ...(tasks[0] && { fact: toFactSource(tasks[0], snapshot) }),
  };
}

/** Indexes drains by target: `node/<id>` or `task/<key>`. */
const drainsByTarget = memoWeak(
  (drains: Snapshot["drains"]): ReadonlyMap<string, Drain> => new Map([...drains.values()].map((d) => [d.key, d])),
);

export function findDrain(target: string, { drains }: Snapshot): Drain | undefined {
  return drainsByTarget(drains).get(target);
}

/** Formats the host port, container port, protocol and name, as in `8080→80/tcp http`. */
function formatPort(port: PortRange): string {
  return formatPortRange(port) + (port.name === undefined ? "" : ` ${port.name}`);
}
