import { asList, readMember } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import type { Identity } from "../../identity.ts";
import { readFramework } from "./cluster.ts";
import { readId } from "./task-json.ts";
import { readComposeTaskName } from "./task-ports.ts";
import { indexExecutors, readTask } from "./task-read.ts";

/** A Mesos container and the identity of its first task. */
export interface MesosContainer {
  readonly id: string;
  readonly framework: string;
  readonly name: string;
  readonly identity?: Identity;
  /** Set for a task of mesos-compose. */
  readonly group?: string;
  readonly service?: string;
}

/** A task is queued until its executor has registered, which the executor does over the container's network. */
const TASK_LISTS = ["launched_tasks", "queued_tasks", "pending_tasks"];

/**
 * Combines an agent's responses to GET_CONTAINERS and GET_STATE. A task's own status has addresses only once its
 * executor has sent an update, which can require the network.
 */
export function readMesosContainers(containers: unknown, state: unknown): MesosContainer[] {
  const getState = readMember(state, "get_state");
  const executorOf = indexExecutors(getState);
  const tasks = TASK_LISTS.flatMap((name) => asList(readMember(getState, "get_tasks", name)))
    .flatMap((task) => readTask(task, executorOf) ?? [])
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  const frameworks = asList(readMember(getState, "get_frameworks", "frameworks")).map((framework) =>
    readFramework(readMember(framework, "framework_info")),
  );
  return asList(readMember(containers, "get_containers", "containers")).flatMap((item) => {
    const { container_id, framework_id, executor_id } = asRecord(item);
    const id = readId(container_id);
    const framework = frameworks.find((each) => each?.id === readId(framework_id));
    // A command executor has the ID of its task.
    const task = tasks.find(
      (each) => each.frameworkId === framework?.id && (each.executor ?? each.id) === readId(executor_id),
    );
    if (id === undefined || !framework?.name || task === undefined) return [];
    const compose = readComposeTaskName(task);
    return {
      id,
      framework: framework.name,
      name: task.discovery?.name || task.name || task.id,
      ...(task.identity !== undefined && { identity: task.identity }),
      ...(compose !== undefined && { group: compose.project, service: compose.service }),
    };
  });
}
