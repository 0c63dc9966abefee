import { equalData } from "../lib/collections/equal-data.ts";
import type { Task } from "./task.ts";

const MAX_SERVICES = 1024;

/**
 * Returns a function that replaces these fields of a new task with the equal fields of a recent task with the same
 * name, which halves the task's memory. The function modifies and returns its argument, so the caller must have created
 * that object and not yet have published it.
 */
export function createFieldSharer<T extends { readonly name: string }>(fields: readonly (keyof T)[]): (task: T) => T {
  const recent = new Map<string, T>();
  return (task) => {
    const earlier = recent.get(task.name);
    if (earlier !== undefined) {
      for (const field of fields) {
        const value = earlier[field];
        if (value !== undefined && equalData(value, task[field])) task[field] = value;
      }
    } else if (recent.size >= MAX_SERVICES) recent.clear();
    recent.set(task.name, task);
    return task;
  };
}

/** Shares the fields that the instances of a service usually have in common. */
export const shareTaskFields = createFieldSharer<Task>([
  "name",
  "framework",
  "discovery",
  "ports",
  "agentPorts",
  "l7",
  "identity",
]);
