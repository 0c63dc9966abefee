import type { Bid } from "../inventory/claims/claim.ts";
import { claimantOf, type RegisteredTask } from "../inventory/task.ts";
import { isDefaultNamespace, listTaskNames, ownsName, toNameClaim, weighNamespace } from "../inventory/task-names.ts";
import type { Changes, Entry, Replacement } from "../lib/collections/delta.ts";
import type { Subject } from "./naming.ts";

/** A task under one of the names that it owns. `body` has that name and its namespace. */
export interface NamedTask extends Pick<RegisteredTask, "key" | "body" | "reachable"> {
  /** Set for the second name, which reverse lookups do not return. */
  readonly isAlias?: true;
}

/** With `joinsMesos`, all Mesos tasks count as one owner. */
export function listNameBids(task: RegisteredTask, joinsMesos: boolean): Bid[] {
  const labels = task.runtime === "docker" || task.runtime === "podman" ? task.body.identity?.labels : undefined;
  const isCommon = (labels?.["dcos.task"] ?? labels?.["dcos.framework"]) === undefined;
  const claimant = claimantOf(task, joinsMesos);
  return listTaskNames(task).map((name) => ({
    claim: toNameClaim(name),
    claimant,
    weight: weighNamespace(task, name.namespace),
    isImplicit: name.namespace !== task.body.framework.name || isDefaultNamespace(task, name.namespace),
    isCommon,
  }));
}

/** The first entry has the task's key. */
export function listNamedTasks(task: RegisteredTask): NamedTask[] {
  const all = listTaskNames(task);
  const { key, body, reachable, refusals } = task;
  if (all.length === 1 && refusals === undefined) return [task];
  const owned = all.filter((name) => ownsName(task, name));
  return owned.map(({ name, namespace }, index) => ({
    key: index === 0 ? key : `${key}#alias`,
    body: {
      ...body,
      name,
      framework: { id: body.framework.id, name: namespace },
      ...(body.discovery && { discovery: { ...body.discovery, name } }),
    },
    ...(reachable !== undefined && { reachable }),
    ...(index > 0 && { isAlias: true }),
  }));
}

export function nameChanges(changes: Changes<RegisteredTask>): Changes<NamedTask> {
  const toEntry = (value: NamedTask): Entry<NamedTask> => ({ key: value.key, value });
  const added = changes.added.flatMap(({ value }) => listNamedTasks(value).map(toEntry));
  const removed = changes.removed.flatMap(({ value }) => listNamedTasks(value).map(toEntry));
  const changed: Replacement<NamedTask>[] = [];
  for (const change of changes.changed) {
    const [old, current] = [listNamedTasks(change.before), listNamedTasks(change.after)];
    for (const [index, after] of current.entries()) {
      const before = old[index];
      if (before === undefined) added.push(toEntry(after));
      else changed.push({ key: after.key, before, after });
    }
    removed.push(...old.slice(current.length).map(toEntry));
  }
  return { added, changed, removed };
}

export function toSubject({ body, isAlias }: NamedTask): Subject {
  return { kind: "task", task: body, isAlias };
}
