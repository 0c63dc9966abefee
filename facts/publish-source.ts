import { Problems } from "../inventory/adapters/problems.ts";
import type { SourceSink, TaskDelta } from "../inventory/adapters/source.ts";
import { keyOfTask, type Task, taskKey } from "../inventory/task.ts";
import { asNetError, type NetError } from "../lib/error.ts";
import { EndpointReports } from "./endpoint-reports.ts";
import type { Publisher } from "./publisher.ts";

export interface PublishingSink extends SourceSink {
  /** Number of tasks that the source reports. */
  readonly size: number;
  /** True when the source reports the task with this key. */
  has(key: string): boolean;
  readonly endpoints: EndpointReports;
}

/**
 * Creates a sink that publishes one source's tasks. The shared publisher merges the reports of all sources. When a
 * rejected task is fixed or removed, `onResolved` is called with a remaining problem, if any.
 */
export function createPublishingSink(
  publisher: Publisher,
  onProblem: (error: NetError) => void,
  onResolved: (rest: NetError | undefined) => void = () => {},
): PublishingSink {
  const reported = publisher.tasks.newSource();
  const problems = new Problems(onProblem, onResolved);
  const publishTask = (key: string): void => {
    try {
      publisher.tasks.publish(key);
      problems.clear(key);
    } catch (error) {
      problems.note(key, asNetError(error));
    }
  };
  const put = (task: Task): void => {
    const key = keyOfTask(task);
    if (reported.get(key) === task) return;
    reported.set(key, task);
    publishTask(key);
  };
  const withdraw = (key: string): void => {
    if (reported.delete(key)) publishTask(key);
  };
  return {
    get size() {
      return reported.size;
    },
    has: (key) => reported.has(key),
    endpoints: new EndpointReports(publisher, problems),
    replace(tasks) {
      // A large list has been published in batches by now, and comparing objects is cheaper than comparing keys.
      const [before, after] = [new Set(reported.values()), new Set(tasks)];
      const updated = tasks.filter((task) => !before.has(task));
      const updatedKeys = new Set(updated.map(keyOfTask));
      for (const key of [...before.difference(after)].map(keyOfTask)) if (!updatedKeys.has(key)) withdraw(key);
      for (const task of updated) put(task);
      publisher.flush();
    },
    change({ put: tasks, removed }: TaskDelta) {
      for (const ref of removed) withdraw(taskKey(ref));
      for (const task of tasks) put(task);
      publisher.flush();
    },
    problem: onProblem,
  };
}
