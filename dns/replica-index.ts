import type { RegisteredTask, Task } from "../inventory/task.ts";
import type { Changes } from "../lib/collections/delta.ts";
import { formatSharedPrefix } from "./naming.ts";

/** Tracks which running tasks share a DNS name. Different task names can yield the same DNS name. */
export class ReplicaIndex {
  /** Task keys by name. To save memory, only a name with several tasks has a set. */
  readonly #keys = new Map<string, string | Set<string>>();

  isShared(task: Task): boolean {
    return this.#keys.get(formatSharedPrefix(task)) instanceof Set;
  }

  /** Returns the keys of the tasks that may have gained their first replica or lost their last. */
  change({ added, changed, removed }: Changes<RegisteredTask>): Set<string> {
    const moved = changed.filter(({ before, after }) => nameOf(before) !== nameOf(after));
    const keys = [
      ...[...added.map(({ value }) => value), ...moved.map(({ after }) => after)].map((fact) => this.add(fact)),
      ...[...removed.map(({ value }) => value), ...moved.map(({ before }) => before)].map((fact) => this.#delete(fact)),
    ];
    return new Set(keys.filter((key) => key !== undefined));
  }

  /** Returns the key of the task that had the name to itself until now, if any. */
  add(fact: RegisteredTask): string | undefined {
    const name = nameOf(fact);
    if (name === undefined) return undefined;
    const known = this.#keys.get(name);
    if (known instanceof Set) return void known.add(fact.key);
    this.#keys.set(name, known === undefined || known === fact.key ? fact.key : new Set([known, fact.key]));
    return known;
  }

  /** Returns the key of the task that now has the name to itself, if any. */
  #delete(fact: RegisteredTask): string | undefined {
    const name = nameOf(fact);
    if (name === undefined) return undefined;
    const known = this.#keys.get(name);
    if (known === fact.key) this.#keys.delete(name);
    if (!(known instanceof Set) || !known.delete(fact.key) || known.size > 1) return undefined;
    const [last] = known;
    if (last !== undefined) this.#keys.set(name, last);
    return last;
  }
}

function nameOf({ body }: RegisteredTask): string | undefined {
  return body.state === "running" ? formatSharedPrefix(body) : undefined;
}
