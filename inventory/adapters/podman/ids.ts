import type { ContainerReport } from "../../container.ts";
import type { Task } from "../../task.ts";
import { shortenId } from "../../workload.ts";
import { PODMAN_FRAMEWORK } from "../file/podman-files.ts";

const FILE_TASK_ID = /^([0-9a-f]{12})\.\d+$/;
const REPORT_ID = /^cni\.([0-9a-f]{12})$/;

/** Returns true if the labels of a Podman container have given the task its own name or framework. */
export function isRenamedPodmanTask({ id, framework }: Task): boolean {
  return framework.id.startsWith(`${PODMAN_FRAMEWORK}.`) && shortenId(id) !== id;
}

/**
 * Returns the short ID of a task's Podman container. The netavark plugin registers a container as the task `ID.0`, and
 * each of its aliases as a further task.
 */
export function findPodmanIdOfTask(task: Task): string | undefined {
  if (isRenamedPodmanTask(task)) return shortenId(task.id);
  return task.framework.name === PODMAN_FRAMEWORK ? FILE_TASK_ID.exec(task.id)?.[1] : undefined;
}

export function findPodmanIdOfReport({ id, runtime }: ContainerReport): string | undefined {
  return runtime === PODMAN_FRAMEWORK ? REPORT_ID.exec(id)?.[1] : undefined;
}
