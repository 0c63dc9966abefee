import type { Task } from "./task.ts";

/** The fields that the instances of a service usually have in common. */
const SHARED_FIELDS = ["name", "framework", "discovery", "ports", "agentPorts", "l7", "identity"] as const;
const MAX_SERVICES = 1024;

/** The latest instance of each recently seen service, by task name. */
const recent = new Map<string, Task>();

/**
 * Replaces the fields of a new task with the equal fields of an earlier instance, which halves the task's memory.
 * Modifies and returns `task`, so the caller must have created that object and not yet have published it.
 */
export function shareTaskFields(task: Task): Task {
  const earlier = recent.get(task.name);
  if (earlier !== undefined) {
    const fields: Partial<Record<keyof Task, unknown>> = task;
    for (const name of SHARED_FIELDS)
      if (earlier[name] !== undefined && Bun.deepEquals(earlier[name], task[name], true)) fields[name] = earlier[name];
  } else if (recent.size >= MAX_SERVICES) recent.clear();
  recent.set(task.name, task);
  return task;
}
