import { KeyedValues } from "../../../lib/collections/keyed-values.ts";
import { keyOfTask, type Task, taskRef } from "../../task.ts";
import { sameTask, type TaskDelta } from "../source.ts";

/** A task definition that another file overrides. */
export interface DuplicateTask {
  readonly id: string;
  /** Name of the other file. */
  readonly other: string;
}

interface Definition {
  readonly file: string;
  readonly task: Task;
}

/**
 * Merges task definitions from multiple files. For duplicates, the file whose name sorts first wins. The cost of an
 * update is proportional to the size of the changed file.
 */
export class DefinedTasks {
  readonly #files = new Map<string, readonly Task[]>();
  /** The active definition of each task, by key. `#overridden` holds the other definitions in order of precedence. */
  readonly #active = new KeyedValues<Definition>(({ task }) => keyOfTask(task));
  readonly #overridden = new Map<string, readonly Definition[]>();
  /** The last reported value of each task that may have changed. */
  readonly #reported = new Map<string, Task | undefined>();

  /** Replaces a file's tasks. Pass an empty list for a deleted file. */
  set(file: string, tasks: readonly Task[]): void {
    const removed = new Map(this.definedIn(file).map((task) => [keyOfTask(task), task]));
    const defined = [...new Map(tasks.map((task) => [keyOfTask(task), task]))].map(([key, task]) => {
      const before = removed.get(key);
      removed.delete(key);
      // Reuse the existing object, which other components also reference.
      if (before !== undefined && sameTask(before, task)) return before;
      this.#define(key, file, task);
      return task;
    });
    for (const key of removed.keys()) this.#define(key, file, undefined);
    if (defined.length === 0) this.#files.delete(file);
    else this.#files.set(file, defined);
  }

  definedIn(file: string): readonly Task[] {
    return this.#files.get(file) ?? [];
  }

  /** Returns the first overridden task of each file, by file name. */
  duplicates(): Map<string, DuplicateTask> {
    const found = new Map<string, DuplicateTask>();
    for (const [key, definitions] of this.#overridden) {
      const other = this.#active.get(key)?.file;
      for (const { file, task } of definitions) {
        if (other !== undefined && !found.has(file)) found.set(file, { id: task.id, other });
      }
    }
    return found;
  }

  /** Returns the changes since the last call. */
  settle(): TaskDelta {
    const put: Task[] = [];
    const removed: ReturnType<typeof taskRef>[] = [];
    for (const [key, before] of this.#reported) {
      const task = this.#active.get(key)?.task;
      if (task !== undefined && !sameTask(before, task)) put.push(task);
      else if (task === undefined && before !== undefined) removed.push(taskRef(before));
    }
    this.#reported.clear();
    return { put, removed };
  }

  #define(key: string, file: string, task: Task | undefined): void {
    const active = this.#active.get(key);
    if (!this.#reported.has(key)) this.#reported.set(key, active?.task);
    if (active === undefined && task !== undefined) {
      this.#active.set(key, { file, task });
      return;
    }
    const before = active === undefined ? [] : [active, ...(this.#overridden.get(key) ?? [])];
    const all = before.filter((each) => each.file !== file);
    if (task !== undefined) all.push({ file, task });
    const [first, ...others] = all.sort((a, b) => (a.file < b.file ? -1 : 1));
    if (first === undefined) this.#active.delete(key);
    else this.#active.set(key, first);
    if (others.length === 0) this.#overridden.delete(key);
    else this.#overridden.set(key, others);
  }
}
