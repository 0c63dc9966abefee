import type { SourceSink, TaskDelta } from "../../inventory/adapters/source.ts";
import { keyOfTask, type Task, taskKey } from "../../inventory/task.ts";
import type { HttpSend } from "../../lib/clients/http.ts";
import type { NetError } from "../../lib/error.ts";

/** A sink that records every update. */
export class Collector implements SourceSink {
  readonly tasks = new Map<string, Task>();
  readonly problems: NetError[] = [];
  readonly deltas: TaskDelta[] = [];
  replaced = 0;

  replace(tasks: readonly Task[]): void {
    this.replaced += 1;
    this.tasks.clear();
    for (const task of tasks) this.tasks.set(keyOfTask(task), task);
  }

  change(delta: TaskDelta): void {
    this.deltas.push(delta);
    for (const task of delta.put) this.tasks.set(keyOfTask(task), task);
    for (const ref of delta.removed) this.tasks.delete(taskKey(ref));
  }

  problem(error: NetError): void {
    this.problems.push(error);
  }

  task(id: string): Task | undefined {
    return [...this.tasks.values()].find((task) => task.id === id);
  }

  /** Returns all task IDs, sorted. */
  ids(): string[] {
    return [...this.tasks.values()].map(({ id }) => id).sort();
  }

  /** Returns the IDs of removed tasks in order of removal. */
  removals(): string[] {
    return this.deltas.flatMap(({ removed }) => removed.map(({ taskId }) => taskId));
  }
}

/** Counts pending HTTP requests so that a test can pause its fake clock until they complete. */
export function countingHttp(send: HttpSend): HttpSend & { readonly waiting: () => number } {
  let waiting = 0;
  const counted: HttpSend = async (request) => {
    waiting += 1;
    try {
      return await send(request);
    } finally {
      waiting -= 1;
    }
  };
  return Object.assign(counted, { waiting: () => waiting });
}
