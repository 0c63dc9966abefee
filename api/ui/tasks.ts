import type { DrainFact, NodeFact, TaskFact } from "../../facts/fact.ts";
import type { Task, TaskPort } from "../../facts/task.ts";
import type { Snapshot } from "../../facts/view.ts";
import { memoByObject } from "../page.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import type { Rows, TaskRow } from "./shape.ts";
import { getTaskIndex, type IndexedTask } from "./task-index.ts";
import { hasWords, paginateRows, readWindow, toFactSource, WINDOW_KEYS } from "./window.ts";

/** Maps node IDs, Mesos agent IDs and addresses to node IDs. */
const nodesByKey = memoByObject((nodes: Snapshot["nodes"]): ReadonlyMap<string, string> => {
  const nodeIds = new Map<string, string>();
  for (const [id, { fact }] of nodes) for (const nodeKey of nodeKeys(id, fact)) nodeIds.set(nodeKey, id);
  return nodeIds;
});

/** Returns all identifiers by which a task may refer to the node. */
export function nodeKeys(id: string, fact: NodeFact | undefined): readonly string[] {
  return fact === undefined ? [id] : [id, ...fact.body.speaks.agents, ...fact.body.addresses];
}

/** Returns the ID of the task's node, or the Mesos agent ID if no node matches. */
export function findTaskNode({ owner, body: { agent, observer } }: TaskFact, nodes: Snapshot["nodes"]): string {
  if (observer === "node") return owner;
  const nodeIds = nodesByKey(nodes);
  return [agent.id, ...agent.addresses].flatMap((nodeKey) => nodeIds.get(nodeKey) ?? [])[0] ?? agent.id;
}

/** Lists tasks, most urgent first. Supports the filters `node` (ID), `network` (name) and `key`. */
export function tasksView(state: ApiState, query: URLSearchParams): Rows<TaskRow> {
  const params = readQuery(query, [...WINDOW_KEYS, "node", "network", "key"]);
  const window = readWindow(params);
  const snapshot = state.facts();
  const { key, network, node } = params;
  const nodeIds = node === undefined ? undefined : nodeKeys(node, snapshot.nodes.get(node)?.fact);
  const { sorted } = getTaskIndex(state);
  const matchesFilters = ({ fact, nodeKey, networks }: IndexedTask): boolean =>
    (key === undefined || fact.key === key) &&
    (nodeIds === undefined || nodeIds.includes(nodeKey)) &&
    (network === undefined || networks.includes(network)) &&
    (window.words.length === 0 || hasWords(window.words, taskSearchTerms(fact.body)));
  const isUnfiltered = [key, node, network].every((each) => each === undefined) && window.words.length === 0;
  return paginateRows(isUnfiltered ? sorted : sorted.filter(matchesFilters), window, (task) =>
    toTaskRow(task, snapshot),
  );
}

/** Returns a task's search terms. */
export function taskSearchTerms({ name, id, framework, addresses, ports }: Task): string[] {
  return [
    ...[name, id, framework.name],
    ...addresses.map(({ address }) => address),
    ...ports.flatMap(({ vips, host }) => [...vips, ...(host === undefined ? [] : [String(host)])]),
  ];
}

function toTaskRow({ fact, lost, condition, networks }: IndexedTask, snapshot: Snapshot): TaskRow {
  const node = findTaskNode(fact, snapshot.nodes);
  const { name, framework, state, health, addresses, ports } = fact.body;
  const drained = findDrain(`task/${fact.key}`, snapshot) ?? findDrain(`node/${node}`, snapshot);
  return {
    key: fact.key,
    name,
    framework: framework.name,
    state,
    health,
    condition,
    node: snapshot.nodes.get(node)?.fact.body.name ?? node,
    nodeId: node,
    addresses: addresses.map(({ address }) => address),
    networks,
    ports: ports.map(formatPort),
    vips: [...new Set(ports.flatMap(({ vips }) => vips))],
    ...(drained && { drained: drained.body.since }),
    ...(lost && { lost }),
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
