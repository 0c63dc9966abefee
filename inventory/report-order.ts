import type { RegisteredTask, Task } from "./task.ts";

/** One node's report of a task. */
export type Report = Pick<RegisteredTask, "body" | "owner" | "observedAt">;

/** Returns when the reported state began, as Unix time in microseconds. Falls back to the observation time. */
export function stateTimestamp({ body, observedAt }: Report): number {
  return body.at ?? observedAt * 1000;
}

/**
 * Returns true for an end marker: a report that a task has ended. A node publishes the marker while another node still
 * reports the task as alive.
 */
export function isEndMarker({ body }: { readonly body: Task }): boolean {
  return body.state === "terminal" && body.at !== undefined;
}

/**
 * Returns the later report. Ties are broken by preferring, in order: a report from the task's own node, an end marker,
 * the later observation and the lower owner ID.
 */
export function pickNewer<R extends Report>(a: R | undefined, b: R): R {
  if (a === undefined) return b;
  const order =
    stateTimestamp(a) - stateTimestamp(b) ||
    Number(a.body.observer === "node") - Number(b.body.observer === "node") ||
    Number(isEndMarker(a)) - Number(isEndMarker(b)) ||
    a.observedAt - b.observedAt;
  return order === 0 ? (a.owner < b.owner ? a : b) : order > 0 ? a : b;
}
