import { readMember, stringOrUndefined } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";

/**
 * Converts a task from the format of `/master/state`, which Clusterd since 2026-08-25 also uses in the snapshot of its
 * v1 API. Returns a v1 task unchanged. The format omits `health_check`, so a task that still awaits its first result
 * counts as unchecked.
 */
export function toV1Task(value: unknown): unknown {
  const task = asRecord(value);
  const { id, executor_id: executor } = task;
  if (typeof id !== "string") return value;
  const ports = stringOrUndefined(readMember(task, "resources", "ports")) ?? "";
  const range = [...ports.matchAll(/(\d{1,5})-(\d{1,5})/g)].map(([, begin, end]) => ({
    begin: Number(begin),
    end: Number(end),
  }));
  return {
    ...task,
    task_id: { value: id },
    framework_id: { value: task["framework_id"] },
    agent_id: { value: task["slave_id"] },
    // Clusterd gives a command task its own ID as the executor, but only in the snapshot.
    executor_id: executor === id ? undefined : { value: executor },
    labels: { labels: task["labels"] },
    resources: [{ name: "ports", ranges: { range } }],
  };
}
