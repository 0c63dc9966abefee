import { POOL_SOURCE } from "../../inventory/task.ts";
import type { Workload } from "../../inventory/workload.ts";
import type { Link, Links } from "./shape.ts";

const MAX_LISTED_NODES = 2;

/** Returns the path of a view within the web UI, such as `nodes/n1-0b5c`. */
export function buildLink(...segments: readonly string[]): string {
  return segments.map(encodeURIComponent).join("/");
}

/** Links the first few nodes. */
export function linkNodes(nodes: readonly { readonly id: string; readonly name: string }[]): Links {
  const links = nodes.slice(0, MAX_LISTED_NODES).map(({ id, name }) => ({ text: name, link: buildLink("nodes", id) }));
  return { links, total: nodes.length };
}

export function linkPolicy(name: string): Link {
  return { text: name, link: buildLink("policies", name) };
}

/** Identifies a workload in links. A backend knows only its task's key, so that key is used if there is one. */
export function workloadKey({ id, tasks }: Workload): string {
  return tasks[0]?.key ?? id;
}

/** Identifies a finding in links. */
export function findingKey({ kind, object }: { readonly kind: string; readonly object: string }): string {
  return `${kind} ${object}`;
}

/** The default pool is called `external`, which otherwise means a peer outside the cluster. */
export function labelWorkload({ runtime, service }: { readonly runtime: string; readonly service: string }): string {
  return runtime === POOL_SOURCE ? `load balancer ${service}` : service;
}
