import type { ApiState } from "../../agent/http/state.ts";
import type { Snapshot } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask, Task } from "../../inventory/task.ts";
import { compareText } from "../../lib/text/compare.ts";
import { listOverlays, networkNames } from "./overlays.ts";
import type { Condition } from "./shape.ts";

/** A task with the fields needed for sorting and filtering. */
export interface IndexedTask {
  readonly fact: RegisteredTask;
  readonly condition: Condition;
  /** Identifies the task's node by node ID, Mesos agent ID or address. */
  readonly nodeKey: string;
  readonly networks: readonly string[];
}

export const SORT_RANK: Readonly<Record<Condition, number>> = { failing: 0, unknown: 1, degraded: 2, ok: 3 };

/**
 * A sorted task list with counts by node and network. Updates are incremental, so a change does not require
 * reprocessing every task.
 */
export class TaskIndex {
  /** Sorted by urgency, then by name. */
  readonly sorted: IndexedTask[] = [];
  readonly #byKey = new Map<string, IndexedTask>();
  readonly #countByNode = new Map<string, number>();
  readonly #countByNetwork = new Map<string, number>();
  #tasks: Snapshot["tasks"] | undefined;
  #ranges = "";
  /** Tasks in the same networks share one list. */
  readonly #networkLists = new Map<string, readonly string[]>();

  update(snapshot: Snapshot): void {
    const ranges = listOverlays(snapshot.assignments)
      .map(({ name, any }) => `${name} ${any.range?.subnet} ${any.range6?.subnet}`)
      .join();
    // Rebuild if the overlay ranges changed, because they determine each task's networks.
    if (this.#tasks === undefined || ranges !== this.#ranges) this.#rebuild(snapshot, ranges);
    else for (const { key } of snapshot.tasks.since(this.#tasks)) this.#updateTask(key, snapshot);
    // Keep only this table so that the rest of the snapshot can be garbage collected.
    this.#tasks = snapshot.tasks;
  }

  countOnNodes(nodeKeys: Iterable<string>): number {
    let tasks = 0;
    for (const nodeKey of new Set(nodeKeys)) tasks += this.#countByNode.get(nodeKey) ?? 0;
    return tasks;
  }

  get networks(): ReadonlyMap<string, number> {
    return this.#countByNetwork;
  }

  #rebuild(snapshot: Snapshot, ranges: string): void {
    this.#ranges = ranges;
    for (const map of [this.#byKey, this.#countByNode, this.#countByNetwork, this.#networkLists]) map.clear();
    for (const [key, fact] of snapshot.tasks) this.#indexTask(key, fact, snapshot);
    this.sorted.splice(0, this.sorted.length, ...[...this.#byKey.values()].sort(compare));
  }

  #updateTask(key: string, snapshot: Snapshot): void {
    const before = this.#byKey.get(key);
    if (before !== undefined) {
      this.sorted.splice(this.#indexOf(before), 1);
      this.#byKey.delete(key);
      this.#count(before, -1);
    }
    const fact = snapshot.tasks.get(key);
    if (fact === undefined) return;
    const task = this.#indexTask(key, fact, snapshot);
    this.sorted.splice(this.#indexOf(task), 0, task);
  }

  #indexTask(key: string, fact: RegisteredTask, snapshot: Pick<Snapshot, "assignments">): IndexedTask {
    const condition = isReachable(fact) ? assessTask(fact.body) : "unknown";
    const networks = this.#shareList(networkNames(fact, snapshot));
    const task = { fact, condition, nodeKey: taskNodeKey(fact), networks };
    this.#byKey.set(key, task);
    this.#count(task, 1);
    return task;
  }

  /** Only single networks are shared, because their names need no combined key and nearly all tasks have one. */
  #shareList(networks: readonly string[]): readonly string[] {
    const name = networks[0];
    if (name === undefined || networks.length > 1) return networks;
    return this.#networkLists.getOrInsert(name, networks);
  }

  #count({ nodeKey, networks }: IndexedTask, delta: number): void {
    add(this.#countByNode, nodeKey, delta);
    for (const network of networks) add(this.#countByNetwork, network, delta);
  }

  /** Returns the task's position or insertion point, using binary search. */
  #indexOf(task: IndexedTask): number {
    let [low, high] = [0, this.sorted.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      const candidate = this.sorted[middle];
      if (candidate !== undefined && compare(candidate, task) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

function add(counts: Map<string, number>, key: string, delta: number): void {
  const count = (counts.get(key) ?? 0) + delta;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

function compare(a: IndexedTask, b: IndexedTask): number {
  return (
    SORT_RANK[a.condition] - SORT_RANK[b.condition] ||
    compareText(a.fact.body.name, b.fact.body.name) ||
    compareText(a.fact.key, b.fact.key)
  );
}

function assessTask({ health, state }: Task): Condition {
  if (health === "unhealthy") return "failing";
  return state === "running" ? "ok" : "degraded";
}

function taskNodeKey({ owner, body: { agent, observer } }: RegisteredTask): string {
  return observer === "node" ? owner : (agent.addresses[0] ?? agent.id);
}

/** One index per agent, kept only while a view uses it. */
const indexes = new WeakMap<ApiState["facts"], { readonly index: TaskIndex; readonly usedAt: number }>();

/** Longer than the refresh interval of a view, so that an open view keeps the index. */
const MAX_UNUSED_MS = 10_000;

export function getTaskIndex({ facts, now }: Pick<ApiState, "facts" | "now">): TaskIndex {
  const index = indexes.get(facts)?.index ?? new TaskIndex();
  indexes.set(facts, { index, usedAt: now() });
  index.update(facts());
  return index;
}

/** An index that is no longer updated retains every task that has since changed or ended. */
export function releaseUnusedTaskIndex({ facts, now }: Pick<ApiState, "facts" | "now">): void {
  const entry = indexes.get(facts);
  if (entry !== undefined && now() - entry.usedAt > MAX_UNUSED_MS) indexes.delete(facts);
}

export function releaseTaskIndex({ facts }: Pick<ApiState, "facts">): void {
  indexes.delete(facts);
}
