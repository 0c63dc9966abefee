import { asNetError, catchNetError, NetError } from "../../lib/error.ts";
import { Problems } from "../adapters/problems.ts";
import type { ContainerDelta, SourceSink, TaskDelta } from "../adapters/source.ts";
import { keyOfTask, type Task, taskKey } from "../task.ts";
import type { RecordPublisher } from "./reporter.ts";

export interface PublishingSink extends SourceSink {
  /** Number of tasks that the source reports. */
  readonly size: number;
  /** True when the source reports the task with this key. */
  has(key: string): boolean;
  /** True if the source reports no task and no container. */
  readonly isEmpty: boolean;
  changeContainers(delta: ContainerDelta, tasksFollow?: boolean): void;
}

/**
 * Creates a sink that publishes one source's tasks and containers. The shared publisher joins the reports of all
 * sources. When a rejected report is fixed or removed, `onResolved` is called with a remaining problem, if any.
 */
export function createPublishingSink(
  publisher: RecordPublisher,
  onProblem: (error: NetError) => void,
  onResolved: (rest: NetError | undefined) => void = () => {},
): PublishingSink {
  const reported = publisher.tasks.newSource();
  const containers = new Set<string>();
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
    get isEmpty() {
      return reported.size + containers.size === 0;
    },
    changeContainers({ put: reports, removed }, tasksFollow = false) {
      for (const id of removed) {
        containers.delete(id);
        publisher.workloads.removeContainer(id);
        problems.clear(`container ${id}`);
      }
      for (const report of reports) {
        containers.add(report.id);
        const error = catchNetError(() => void publisher.workloads.putContainer(report));
        problems.set(`container ${report.id}`, error && rejectedContainerError(report.name, error));
      }
      if (!tasksFollow) publisher.flush();
    },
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

function rejectedContainerError(name: string, cause: NetError): NetError {
  return new NetError("invalid", {
    tried: `publish the names of container ${name.slice(0, 100)}`,
    reason: cause.reason ?? cause.message,
    remedy: "recreate the container with fewer or shorter aliases and links",
    cause,
  });
}
