import type { ContainerDelta, SourceSink, TaskDelta } from "../../../inventory/adapters/source.ts";
import type { ContainerReport } from "../../../inventory/container.ts";
import { keyOfTask, type Task, taskKey } from "../../../inventory/task.ts";
import type { NetError } from "../../../lib/error.ts";

/** A sink that records the updates from a task source. */
export class RecordingSink implements SourceSink {
  readonly tasks = new Map<string, Task>();
  readonly endpoints = new Map<string, ContainerReport>();
  readonly problems: string[] = [];
  /** `replace` or `change`, one for each call. */
  readonly calls: string[] = [];
  /** The current problem, if any. */
  rest: string | undefined;

  replace(tasks: readonly Task[]): void {
    this.calls.push("replace");
    this.tasks.clear();
    for (const task of tasks) this.tasks.set(keyOfTask(task), task);
  }

  change({ put, removed }: TaskDelta): void {
    this.calls.push("change");
    for (const task of put) this.tasks.set(keyOfTask(task), task);
    for (const ref of removed) this.tasks.delete(taskKey(ref));
  }

  changeContainers({ put, removed }: ContainerDelta): void {
    for (const endpoint of put) this.endpoints.set(endpoint.id, endpoint);
    for (const id of removed) this.endpoints.delete(id);
  }

  problem(error: NetError): void {
    this.problems.push(error.message);
    this.rest = error.message;
  }

  problemResolved(rest: NetError | undefined): void {
    this.rest = rest?.message;
  }

  /** Returns the sorted names of the current tasks. */
  names(): string[] {
    return [...this.tasks.values()].map(({ name }) => name).sort();
  }

  named(name: string): Task | undefined {
    return [...this.tasks.values()].find((task) => task.name === name);
  }
}
