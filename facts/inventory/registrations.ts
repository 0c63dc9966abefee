import { isRenamedPodmanTask } from "../../inventory/adapters/podman/ids.ts";
import type { Ownership } from "../../inventory/claims/ownership.ts";
import type { RegisteredTask, TaskReport } from "../../inventory/task.ts";
import { type Changes, type Entry, NO_CHANGES, type Replacement } from "../../lib/collections/delta.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { TrieIndex } from "../../lib/collections/trie-index.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { ClaimFact } from "../fact.ts";
import { findContainerId, identifyTask } from "./names.ts";

interface FactChanges {
  readonly tasks: Changes<TaskReport>;
  readonly claims: Changes<ClaimFact>;
}

/** The new registration of each task that may have changed, or undefined if the task has ended. */
type Updates = Map<string, RegisteredTask | undefined>;

/** The tasks of one snapshot, each with the identity of its workload and with its refused claims. Immutable. */
export class Registrations {
  static readonly EMPTY: Registrations = new Registrations(TrieMap.empty(), TrieIndex.EMPTY);

  readonly byKey: TrieMap<RegisteredTask>;
  /** The keys of the Docker, Podman and Nomad tasks, by the ID of their workload. */
  readonly #keys: TrieIndex;

  private constructor(byKey: TrieMap<RegisteredTask>, keys: TrieIndex) {
    this.byKey = byKey;
    this.#keys = keys;
  }

  listContainerIds(): Iterable<string> {
    return this.#keys.keys();
  }

  /** Returns the tasks of a workload that has a container ID. The first one names the workload. */
  ofContainer(id: string): RegisteredTask[] {
    return listTasks(this.#keys.get(id), this.byKey);
  }

  /** Applies the changes that led to `reports`, and passes them on to `ownership`. */
  advance(
    reports: TrieMap<TaskReport>,
    { tasks, claims }: FactChanges,
    ownership: Ownership,
  ): { readonly next: Registrations; readonly changes: Changes<RegisteredTask> } {
    for (const { value } of claims.removed) ownership.replaceHolding(value, undefined);
    for (const { value } of claims.added) ownership.replaceHolding(undefined, value);
    for (const { before, after } of claims.changed) ownership.replaceHolding(before, after);
    const { updates, keys } = this.#identify(reports, tasks);
    for (const [key, task] of updates) ownership.replaceTask(this.byKey.get(key), task);
    const groups = ownership.settle();
    // A change of owner is rare, so there is no index by group.
    if (groups.size > 0)
      for (const [key, task] of this.byKey) if (groups.has(task.group) && !updates.has(key)) updates.set(key, task);
    return updates.size === 0 ? { next: this, changes: NO_CHANGES } : this.#apply(updates, keys, ownership);
  }

  #identify(reports: TrieMap<TaskReport>, { added, changed, removed }: Changes<TaskReport>) {
    const updates: Updates = new Map();
    const containers = new Set<string>();
    let keys = this.#keys;
    const note = (report: TaskReport, isPresent: boolean): void => {
      const id = idOfTask(report);
      if (id === report.key) return void updates.set(id, isPresent ? register(report) : undefined);
      keys = keys[isPresent ? "with" : "without"](id, report.key);
      containers.add(id);
      if (!isPresent) updates.set(report.key, undefined);
    };
    for (const { value } of removed) note(value, false);
    for (const { before, after } of changed) {
      note(before, false);
      note(after, true);
    }
    for (const { value } of added) note(value, true);
    for (const id of containers) {
      const members = listTasks(keys.get(id), reports);
      for (const report of members) updates.set(report.key, register(report, members[0] ?? report));
    }
    return { updates, keys };
  }

  #apply(updates: Updates, keys: TrieIndex, ownership: Ownership) {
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
    return { next: new Registrations(byKey, keys), changes: { added, changed, removed } };
  }
}

/** Returns the ID of a task's workload. */
export function idOfTask({ key, owner, body }: TaskReport): string {
  const id = findContainerId(body);
  return id === undefined ? key : `${owner}~${id}`;
}

/** `first` is the task that names the workload. */
export function register(report: TaskReport, first = report): RegisteredTask {
  const { kind, key, owner, version, observedAt, body, reachable } = report;
  const { runtime, group, service } = identifyTask(first.body);
  const namesService = report === first;
  // The fields are copied one by one, because a spread is slow.
  const task = {
    kind,
    key,
    owner,
    version,
    observedAt,
    body,
    runtime,
    group,
    service,
    namesService,
    refusals: undefined,
  };
  return reachable === undefined ? task : { ...task, reachable };
}

function listTasks<T extends TaskReport>(keys: readonly string[], tasks: TrieMap<T>): T[] {
  const found = keys.flatMap((key) => tasks.get(key) ?? []);
  return found.sort(
    (a, b) => Number(isRenamedPodmanTask(b.body)) - Number(isRenamedPodmanTask(a.body)) || compareText(a.key, b.key),
  );
}

const COMPARED = ["body", "owner", "version", "observedAt", "reachable", "group", "service", "namesService"] as const;

function isUnchanged(a: RegisteredTask, b: RegisteredTask): boolean {
  return COMPARED.every((field) => a[field] === b[field]) && Bun.deepEquals(a.refusals, b.refusals);
}
