import { type Changes, type Entry, NO_CHANGES, type Replacement } from "../../lib/collections/delta.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { TrieIndex } from "../../lib/collections/trie-index.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { Ownership, PublishedHolding } from "../claims/ownership.ts";
import { isReachable, prefer } from "../reachable.ts";
import type { WorkloadReport } from "../record.ts";
import { keyOfTask, type RegisteredTask, type Task } from "../task.ts";

interface FactChanges {
  readonly workloads: Changes<WorkloadReport>;
  readonly claims: Changes<PublishedHolding>;
}

/** The new registration of each task that may have changed, or undefined if the task has ended. */
type Updates = Map<string, RegisteredTask | undefined>;

/** The tasks of one snapshot, each with the identity of its workload and with its refused claims. Immutable. */
export class Registrations {
  static readonly EMPTY: Registrations = new Registrations(TrieMap.empty(), TrieIndex.EMPTY);

  readonly byKey: TrieMap<RegisteredTask>;
  /** The containers that have each task. After a host has got a new node ID, both nodes report its containers. */
  readonly #containers: TrieIndex;

  private constructor(byKey: TrieMap<RegisteredTask>, containers: TrieIndex) {
    this.byKey = byKey;
    this.#containers = containers;
  }

  of(report: WorkloadReport): RegisteredTask[] {
    const { key, body } = report;
    return body.tasks.map((task) => {
      const known = this.byKey.get(body.containerId === undefined ? key : keyOfTask(task));
      return known?.workload === key ? known : register(report, task);
    });
  }

  /** Applies the changes that led to `reports`, and passes them on to `ownership`. */
  advance(
    reports: TrieMap<WorkloadReport>,
    { workloads, claims }: FactChanges,
    ownership: Ownership,
  ): { readonly next: Registrations; readonly changes: Changes<RegisteredTask> } {
    for (const { value } of claims.removed) ownership.replaceHolding(value, undefined);
    for (const { value } of claims.added) ownership.replaceHolding(undefined, value);
    for (const { before, after } of claims.changed) ownership.replaceHolding(before, after);
    const { updates, containers } = this.#listUpdates(reports, workloads);
    for (const [key, task] of updates) ownership.replaceTask(this.byKey.get(key), task);
    const groups = ownership.settle();
    // A change of owner is rare, so there is no index by group.
    if (groups.size > 0)
      for (const [key, task] of this.byKey) if (groups.has(task.group) && !updates.has(key)) updates.set(key, task);
    return updates.size === 0 ? { next: this, changes: NO_CHANGES } : this.#apply(updates, containers, ownership);
  }

  #listUpdates(reports: TrieMap<WorkloadReport>, { added, changed, removed }: Changes<WorkloadReport>) {
    const updates: Updates = new Map();
    const ofContainers = new Set<string>();
    let containers = this.#containers;
    const note = (report: WorkloadReport, isPresent: boolean): void => {
      const { key, body } = report;
      if (body.containerId === undefined)
        return void updates.set(key, isPresent ? body.tasks[0] && register(report, body.tasks[0]) : undefined);
      for (const taskKey of body.tasks.map(keyOfTask)) {
        containers = containers[isPresent ? "with" : "without"](taskKey, key);
        ofContainers.add(taskKey);
      }
    };
    for (const { value } of removed) note(value, false);
    for (const { before, after } of changed) {
      note(before, false);
      note(after, true);
    }
    for (const { value } of added) note(value, true);
    for (const key of ofContainers) {
      const holders = containers.get(key).flatMap((id) => reports.get(id) ?? []);
      const [latest] = prefer(holders, isReachable).toSorted(
        (a, b) => b.observedAt - a.observedAt || compareText(a.owner, b.owner),
      );
      const task = latest?.body.tasks.find((each) => keyOfTask(each) === key);
      updates.set(key, latest && task && register(latest, task));
    }
    return { updates, containers };
  }

  #apply(updates: Updates, containers: TrieIndex, ownership: Ownership) {
    const added: Entry<RegisteredTask>[] = [];
    const changed: Replacement<RegisteredTask>[] = [];
    const removed: Entry<RegisteredTask>[] = [];
    let { byKey } = this;
    for (const [key, task] of updates) {
      const before = byKey.get(key);
      if (task === undefined) {
        if (before !== undefined) removed.push({ key, value: before });
        byKey = byKey.without(key);
        continue;
      }
      const refusals = ownership.refusalsOf(task);
      const after = Bun.deepEquals(refusals, task.refusals) ? task : { ...task, refusals };
      if (before !== undefined && isUnchanged(before, after)) continue;
      if (before === undefined) added.push({ key, value: after });
      else changed.push({ key, before, after });
      byKey = byKey.with(key, after);
    }
    return { next: new Registrations(byKey, containers), changes: { added, changed, removed } };
  }
}

/** `task` must be one of the record's tasks. */
export function register(report: Omit<WorkloadReport, "kind">, task: Task): RegisteredTask {
  const { key: workload, owner, version, observedAt, body, reachable } = report;
  const { runtime, group, service } = body.names;
  // The fields are copied one by one, because a spread is slow.
  const registered = {
    key: body.containerId === undefined ? workload : keyOfTask(task),
    owner,
    version,
    observedAt,
    body: task,
    workload,
    runtime,
    group,
    service,
    namesService: task === body.tasks[0],
    refusals: undefined,
  };
  return reachable === undefined ? registered : { ...registered, reachable };
}

const COMPARED = ["body", "owner", "version", "observedAt", "reachable", "group", "service", "namesService"] as const;

function isUnchanged(a: RegisteredTask, b: RegisteredTask): boolean {
  return COMPARED.every((field) => a[field] === b[field]) && Bun.deepEquals(a.refusals, b.refusals);
}
