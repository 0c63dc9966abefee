import { readField } from "../../../lib/formats/shape.ts";
import { UNKNOWN_RUNTIME } from "../../container.ts";
import type { Task } from "../../task.ts";
import { taskShape } from "../../task-shape.ts";
import { findAllocationId } from "./ids.ts";

// On the wire, an allocation on an overlay has the framework `cni`, and its namespace is in an extra field.

/** Marks a task in the wire form. */
const EARLIEST = 1;

export function toWire(task: Task): object {
  const allocationId = task.mode === "container" && task.at === undefined ? findAllocationId(task) : undefined;
  if (allocationId === undefined) return task;
  // Only the allocation's own task names the workload. Virtual IPs need the namespace in the other tasks.
  const { id, name } = task.framework;
  const framework = task.id === allocationId ? { id, name: UNKNOWN_RUNTIME, namespace: name } : task.framework;
  return { ...task, framework, at: EARLIEST };
}

/** Validates a task of any runtime, in either form. */
export function fromWire(value: unknown, path: string): Task {
  const task = taskShape(value, path);
  if (task.at !== EARLIEST || findAllocationId(task) === undefined) return task;
  const { id, name } = task.framework;
  const framework = { id, name: readField(readField(value, "framework"), "namespace") ?? name };
  return taskShape({ ...task, framework, at: undefined }, path);
}
