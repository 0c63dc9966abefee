import { formatCount } from "../../lib/count.ts";
import { VIP_ZONE } from "../../lib/dcos-names.ts";
import { VERSION } from "../../lib/version.ts";
import { findLeader } from "../nodes.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import { listNetworkRows } from "./networks.ts";
import { countStates, type ListedNode, listNodes } from "./nodes.ts";
import type { AttentionItem, Condition, Frame, NodeState, OverviewView } from "./shape.ts";
import { getTaskIndex, type TaskIndex } from "./task-index.ts";
import { nodeKeys } from "./tasks.ts";
import { countConditions, type ListedVip, listVips } from "./vips.ts";

const MAX_ATTENTION_ITEMS = 20;
const CHANGES_SHOWN = 12;

/** Returns the header and footer data that all views share. */
export function frame(state: ApiState, query: URLSearchParams): Frame {
  readQuery(query, []);
  const { id, name, role, address } = state.self;
  const findings = state.findings();
  const countFindings = (severity: string): number => findings.filter((each) => each.severity === severity).length;
  return {
    node: { id, name, role, address },
    version: VERSION,
    failing: countFindings("failing"),
    degraded: countFindings("degraded"),
    hasL7: [...(state.l7()?.pools() ?? [])].length > 0,
  };
}

/** Returns the overview: findings, totals and recent changes. */
export function overviewView(state: ApiState, query: URLSearchParams): OverviewView {
  readQuery(query, []);
  const nodes = listNodes(state);
  const taskIndex = getTaskIndex(state);
  const leader = findLeader(state);
  const vips = state.vips()?.current();
  const served = vips === undefined ? [] : listVips(vips);
  const history = state.history();
  const dns = state.dns()?.report();
  const { entries } = history.view(undefined, CHANGES_SHOWN, () => true);
  return {
    problems: state.findings(),
    nodes: countStates(nodes),
    attentionItems: [...findAttentionItems(state, nodes, served)].slice(0, MAX_ATTENTION_ITEMS),
    ...(leader && { leader }),
    tasks: { running: taskIndex.in("ok"), unhealthy: taskIndex.in("failing"), lost: taskIndex.in("unknown") },
    ...(vips && { vips: countConditions(served) }),
    ...(dns && { dns: { names: dns.fastNames, listening: dns.listening.length, waiting: dns.waiting.length } }),
    networks: listNetworkRows(state).length,
    sources: Array.from(state.sources(), ({ name, tasks, problem }) => {
      return { name, tasks, ...(problem !== undefined && { problem }) };
    }),
    ...(history.updatedAt !== undefined && { updatedAt: history.updatedAt }),
    recent: entries,
  };
}

/** Yields the nodes, virtual IPs and tasks that need attention and are not already covered by a finding. */
function* findAttentionItems(
  state: ApiState,
  nodes: readonly ListedNode[],
  vips: readonly ListedVip[],
): Generator<AttentionItem> {
  const snapshot = state.facts();
  const taskIndex = getTaskIndex(state);
  const findings = state.findings();
  const hasFinding = (id: string, name: string): boolean =>
    findings.some(({ owner, object, cause }) => owner === id || `${object} ${cause}`.includes(name));
  for (const node of nodes) {
    const tasks = taskIndex.countOnNodes(nodeKeys(node.id, snapshot.nodes.get(node.id)?.fact));
    const item = nodeAttentionItem(node, tasks);
    if (item !== undefined && !hasFinding(node.id, node.name)) yield item;
  }
  const impaired = vips.filter(({ condition }) => condition === "failing" || condition === "degraded");
  for (const { name: vip, protocol, condition, state: text } of impaired) {
    const [name = vip] = vip.split(`.${VIP_ZONE}`);
    const link = `vips/${encodeURIComponent(vip)}/${protocol}`;
    if (!hasFinding(vip, name)) yield { kind: "vip", condition, object: name, text, link };
  }
  for (const item of groupUnhealthyTasks(taskIndex))
    if (!hasFinding(item.object, item.object) && !impaired.some(({ name }) => name.startsWith(item.object))) yield item;
}

const NODE_CONDITION: Readonly<Record<NodeState, Condition>> = {
  alive: "degraded",
  unreachable: "failing",
  remembered: "unknown",
  left: "unknown",
  unknown: "unknown",
};

function nodeAttentionItem({ id, name, state, problem }: ListedNode, tasks: number): AttentionItem | undefined {
  if (state === "alive" && problem === undefined) return undefined;
  const text = problem ?? (tasks === 0 ? state : `${state}, with ${formatCount(tasks, "task")}`);
  return {
    kind: "node",
    condition: NODE_CONDITION[state],
    object: name,
    text,
    link: `nodes/${encodeURIComponent(id)}`,
  };
}

/** Groups unhealthy tasks by name, because instances of an application often fail together. */
function* groupUnhealthyTasks({ sorted }: TaskIndex): Generator<AttentionItem> {
  const names = new Map<string, number>();
  for (const { fact, condition } of sorted) {
    if (condition !== "failing") break;
    names.set(fact.body.name, (names.get(fact.body.name) ?? 0) + 1);
  }
  for (const [name, tasks] of names) {
    const link = `tasks?${new URLSearchParams({ search: name })}`;
    yield { kind: "task", condition: "degraded", object: name, text: `${formatCount(tasks, "task")} unhealthy`, link };
  }
}
