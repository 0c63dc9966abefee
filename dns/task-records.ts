import { isReachable } from "../inventory/reachable.ts";
import type { Changes } from "../lib/collections/delta.ts";
import { type NamedTask, toSubject } from "./named-tasks.ts";
import { generateRecords, isInstanceName, listSharedNames } from "./naming.ts";
import type { DnsRecord } from "./record.ts";
import type { ZoneLookup } from "./zones.ts";

/** The running, unreachable tasks that share a name. */
interface Group {
  readonly tasks: Map<string, NamedTask>;
  /** True while no reachable task has the name. */
  isUsed: boolean;
}

/**
 * Decides which records each task has. A name lists its reachable tasks, or all of its tasks if none is reachable. Only
 * unreachable tasks are indexed: the zones show whether a name has others.
 */
export class TaskRecords {
  readonly #zones: Pick<ZoneLookup, "get">;
  readonly #put: (key: string, records: readonly DnsRecord[]) => void;
  readonly #groups = new Map<string, Group>();

  constructor(zones: Pick<ZoneLookup, "get">, put: (key: string, records: readonly DnsRecord[]) => void) {
    this.#zones = zones;
    this.#put = put;
  }

  /** Returns the records that a task currently has. */
  list(fact: NamedTask): DnsRecord[] {
    const records = generateRecords(toSubject(fact));
    if (isReachable(fact)) return records;
    const isUsed = this.#groups.get(groupName(fact))?.isUsed === true;
    // The address of an unreachable task may belong to another task by now, so it has no reverse name.
    return records.filter(({ name, data }) => data.type !== "PTR" && (isUsed || isInstanceName(fact.body, name)));
  }

  /** Writes the records of all tasks. The caller must first remove the records of any other tasks. */
  begin(tasks: Iterable<NamedTask>): void {
    this.#groups.clear();
    const affected = new Set<string>();
    for (const fact of tasks) this.#add(fact, affected);
    for (const name of this.#groups.keys()) this.#settle(name);
  }

  change({ added, changed, removed }: Changes<NamedTask>): void {
    const affected = new Set<string>();
    for (const { value } of added) this.#add(value, affected);
    for (const { before, after } of changed) {
      // A node that restarts publishes all its tasks again.
      if (before.reachable === after.reachable && Bun.deepEquals(before.body, after.body)) continue;
      this.#unindex(before, affected);
      this.#add(after, affected);
    }
    for (const { key, value } of removed) {
      this.#unindex(value, affected);
      this.#put(key, []);
    }
    for (const name of affected) this.#settle(name);
  }

  #add(fact: NamedTask, affected: Set<string>): void {
    const isRunning = fact.body.state === "running";
    if (isRunning && !isReachable(fact))
      this.#groups
        .getOrInsertComputed(groupName(fact), () => ({ tasks: new Map(), isUsed: false }))
        .tasks.set(fact.key, fact);
    this.#put(fact.key, this.list(fact));
    const group = isRunning && this.#groups.size > 0 ? this.#groups.get(groupName(fact)) : undefined;
    if (group === undefined) return;
    affected.add(groupName(fact));
    if (isReachable(fact)) this.#setUsed(group, false);
  }

  #unindex(fact: NamedTask, affected: Set<string>): void {
    if (this.#groups.size === 0) return;
    this.#groups.get(groupName(fact))?.tasks.delete(fact.key);
    affected.add(groupName(fact));
  }

  #settle(name: string): void {
    const group = this.#groups.get(name);
    const [first] = group?.tasks.values() ?? [];
    if (group === undefined || first === undefined) this.#groups.delete(name);
    else if (listSharedNames(first.body).every((each) => this.#zones.get(each) === undefined))
      this.#setUsed(group, true);
  }

  #setUsed(group: Group, isUsed: boolean): void {
    if (group.isUsed === isUsed) return;
    group.isUsed = isUsed;
    for (const [key, fact] of group.tasks) this.#put(key, this.list(fact));
  }
}

function groupName({ body }: NamedTask): string {
  return listSharedNames(body)[0] ?? "";
}
