import { ALLOCATION_ID, ALLOCATION_ID_LENGTH, NOMAD_RUNTIME } from "../../../lib/host/container-records.ts";
import type { Task } from "../../task.ts";

// An allocation's own task has the allocation ID. The IDs of its other tasks extend that ID, so the own task sorts
// first and names the workload. Drains refer to these IDs, so they must not change.

const SHORT_ID_LENGTH = 8;

export type TaskOrigin = "service" | "docker";

export function formatTaskId(allocationId: string, origin: TaskOrigin, name: string): string {
  return `${allocationId}_${origin}.${name}`;
}

export function hasOrigin({ id }: Task, origin: TaskOrigin): boolean {
  return id.startsWith(`_${origin}.`, ALLOCATION_ID_LENGTH);
}

/** Returns undefined for a task of another runtime. */
export function findAllocationId({ id, framework, agent }: Task): string | undefined {
  if (!framework.id.startsWith(NOMAD_RUNTIME) || !framework.id.startsWith(`.${agent.id}.`, NOMAD_RUNTIME.length))
    return undefined;
  const allocationId = id.slice(0, ALLOCATION_ID_LENGTH);
  return ALLOCATION_ID.test(allocationId) ? allocationId : undefined;
}

/** Shortens an allocation ID as Nomad's commands do. */
export function shortenAllocationId(id: string): string {
  return id.slice(0, SHORT_ID_LENGTH);
}
