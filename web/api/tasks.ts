import { memoByObject } from "../../agent/http/page.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { DrainFact } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { Task, TaskPort } from "../../inventory/task.ts";
import type { Rows, TaskRow } from "./shape.ts";
import { getTaskIndex, type IndexedTask, SORT_RANK } from "./task-index.ts";
import { findTaskNode, nodeKeys } from "./task-node.ts";
import { type Assessment, assessAs, combine, OK, toVerdict, Verdicts } from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, toFactSource, WINDOW_KEYS } from "./window.ts";

/** Returns all tasks, most urgent first, with conditions that include the findings. */
export function listTasks(state: ApiState, verdicts: Verdicts): readonly IndexedTask[] {
  const { sorted } = getTaskIndex(state);
  if (!verdicts.mayAffectTasks) return sorted;
  const assessed = sorted.map((task) => {
    if (isReachable(task.fact) && verdicts.assessTask(task.fact) === OK) return task;
    return { ...task, condition: assessIndexedTask(task, verdicts).condition };
  });
  return assessed.sort((a, b) => SORT_RANK[a.condition] - SORT_RANK[b.condition]);
}

export function assessIndexedTask({ fact }: IndexedTask, verdicts: Verdicts): Assessment {
  if (!isReachable(fact)) return verdicts.assessUnreachableTask(fact, "unknown");
  return combine(assessReportedState(fact.body), verdicts.assessTask(fact));
}

/** Assesses the state that the runtime and the health check report. */
export function assessReportedState({ state, health }: Task): Assessment {
  if (health === "unhealthy") return assessAs("failing", "unhealthy");
  if (state === "running") return assessAs("ok", health === "unknown" ? "running" : health);
  return assessAs("degraded", state === "killing" ? "stopping" : "starting");
}

/** Lists tasks, most urgent first. Supports the filters `node` (ID) and `network` (name). */
export function tasksView(state: ApiState, query: URLSearchParams): Rows<TaskRow> {
  const params = readQuery(query, [...WINDOW_KEYS, "node", "network"]);
  const window = readWindow(params);
  const snapshot = state.facts();
  const { network, node } = params;
  const nodeIds = node === undefined ? undefined : nodeKeys(node, snapshot.nodes.get(node)?.fact);
  const verdicts = new Verdicts(state);
  const all = listTasks(state, verdicts);
  const matchesFilters = ({ fact, nodeKey, networks }: IndexedTask): boolean =>
    (nodeIds === undefined || nodeIds.includes(nodeKey)) &&
    (network === undefined || networks.includes(network)) &&
    (window.words.length === 0 || hasWords(window.words, taskSearchTerms(fact.body)));
  const isUnfiltered = node === undefined && network === undefined && window.words.length === 0;
  const sorted = sortRows(isUnfiltered ? all : all.filter(matchesFilters), window, {
    name: ({ fact }) => fact.body.name,
    state: ({ condition }) => SORT_RANK[condition],
    node: ({ fact }) => snapshot.nodes.get(findTaskNode(fact, snapshot.nodes))?.fact.body.name ?? "",
    address: ({ fact }) => fact.body.addresses[0]?.address ?? "",
    framework: ({ fact }) => fact.body.framework.name,
  });
  return paginateRows(sorted, window, (task) => toTaskRow(task, snapshot, verdicts));
}

/** Returns a task's search terms. They include its hostnames, which a node without a load balancer also finds. */
export function taskSearchTerms({ name, id, framework, addresses, ports, l7 }: Task): string[] {
  return [
    ...[name, id, framework.name],
    ...addresses.map(({ address }) => address),
    ...ports.flatMap(({ vips, host }) => [...vips, ...(host === undefined ? [] : [String(host)])]),
    ...Object.entries(l7?.values ?? {}).flatMap(([label, value]) => (/^HAPROXY_\d+_VHOST$/.test(label) ? value : [])),
  ];
}

export function toTaskRow(task: IndexedTask, snapshot: Snapshot, verdicts: Verdicts): TaskRow {
  const { fact, networks } = task;
  const node = findTaskNode(fact, snapshot.nodes);
  const { name, framework, addresses, ports } = fact.body;
  const drained = findDrain(`task/${fact.key}`, snapshot) ?? findDrain(`node/${node}`, snapshot);
  return {
    key: fact.key,
    name,
    framework: framework.name,
    ...toVerdict(assessIndexedTask(task, verdicts)),
    node: snapshot.nodes.get(node)?.fact.body.name ?? node,
    nodeId: node,
    addresses: addresses.map(({ address }) => address),
    networks,
    ports: ports.map(formatPort),
    vips: [...new Set(ports.flatMap(({ vips }) => vips))],
    ...(drained && { drained: drained.body.since }),
    fact: toFactSource(fact, snapshot),
  };
}

/** Indexes drains by target: `node/<id>` or `task/<key>`. */
const drainsByTarget = memoByObject(
  (drains: Snapshot["drains"]): ReadonlyMap<string, DrainFact> => new Map([...drains.values()].map((d) => [d.key, d])),
);

export function findDrain(target: string, { drains }: Snapshot): DrainFact | undefined {
  return drainsByTarget(drains).get(target);
}

/** Formats the host port, container port, protocol and name, as in `8080→80/tcp http`. */
function formatPort({ protocol, host, container, name }: TaskPort): string {
  const numbers = [host, container].filter((number) => number !== undefined).join("→");
  return `${numbers}/${protocol}${name === undefined ? "" : ` ${name}`}`;
}
