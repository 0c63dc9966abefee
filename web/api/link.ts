import type { Workload } from "../../inventory/workload.ts";

/** Returns the path of a view within the web UI, such as `nodes/n1-0b5c`. */
export function buildLink(...segments: readonly string[]): string {
  return segments.map(encodeURIComponent).join("/");
}

/** Identifies a workload in links. A backend knows only its task's key, so that key is used if there is one. */
export function workloadKey({ id, tasks }: Workload): string {
  return tasks[0]?.key ?? id;
}

/** Identifies a finding in links. */
export function findingKey({ kind, object }: { readonly kind: string; readonly object: string }): string {
  return `${kind} ${object}`;
}
