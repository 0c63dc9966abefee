import type { Snapshot } from "../../facts/view.ts";
import { type Flagged, isReachable } from "../../inventory/reachable.ts";
import { discoveryName, type RegisteredTask, type Task } from "../../inventory/task.ts";
import { formatService, type Inventory } from "../../inventory/workload.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { paginate, readPage } from "./page.ts";
import { readChoice, readQuery } from "./query.ts";
import type { ApiState } from "./state.ts";

/** An entry of `GET /v1/tasks`. */
export interface TaskEntry extends Task, Flagged {
  /** The identity of the task's workload, as in `dcos-net ps`. */
  readonly group: string;
  readonly service: string;
  /** ID of the node that published the task. */
  readonly owner: string;
  /** Time at which the owner observed this state (RFC 3339, UTC). */
  readonly observedAt: string;
}

export interface TaskPage {
  /** Changes whenever the cluster view changes. */
  readonly generation: number;
  readonly total: number;
  readonly tasks: readonly TaskEntry[];
  readonly next?: string;
}

const QUERY_KEYS = ["framework", "name", "node", "all", "limit", "after"] as const;

const sortedKeys = memoWeak((tasks: Inventory["registrations"]): readonly string[] => [...tasks.keys()].sort());

/**
 * Returns a page of tasks, sorted by framework ID and task ID. Supports the filters `framework` (ID, name or group),
 * `name` (task name, discovery name, service or `SERVICE.GROUP`) and `node` (ID, name or address). Unreachable tasks are
 * listed only with `all=true`.
 */
export function buildTaskPage(state: ApiState, query: URLSearchParams): TaskPage {
  const { framework, name, node, all, limit, after } = readQuery(query, QUERY_KEYS);
  const listsAll = readChoice("all", all, ["true", "false"]) === "true";
  const snapshot = state.facts();
  const [tasks, { generation }] = [snapshot.inventory.registrations, snapshot];
  const matches = ({ owner, body, group, service }: RegisteredTask): boolean =>
    (framework === undefined || [body.framework.id, body.framework.name, group].includes(framework)) &&
    (name === undefined ||
      [body.name, discoveryName(body), service, formatService({ service, group })].includes(name)) &&
    (node === undefined || isOnNode(owner, body, node, snapshot));
  const find = (key: string): RegisteredTask | undefined => {
    const fact = tasks.get(key);
    return fact !== undefined && (listsAll || isReachable(fact)) && matches(fact) ? fact : undefined;
  };
  const { entries, total, next } = paginate(sortedKeys(tasks), find, readPage(limit, after));
  return { generation, total, tasks: entries.map(toTaskEntry), ...(next !== undefined && { next }) };
}

/**
 * Returns true if the task runs on `node`, which is an ID, a name or an address. The fact's owner counts as the task's
 * node only if the owner observed the task on its own host.
 */
function isOnNode(owner: string, { agent, observer }: Task, node: string, { nodes }: Snapshot): boolean {
  if (agent.id === node || agent.addresses.includes(node)) return true;
  return observer === "node" && (owner === node || nodes.get(owner)?.fact.body.name === node);
}

function toTaskEntry({ owner, observedAt, body, reachable, group, service }: RegisteredTask): TaskEntry {
  const flag = reachable === undefined ? {} : { reachable };
  return { ...body, group, service, owner, observedAt: new Date(observedAt).toISOString(), ...flag };
}
