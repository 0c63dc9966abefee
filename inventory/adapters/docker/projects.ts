import { COMPOSE_PROJECT } from "../../identity.ts";
import type { ContainerInspection } from "./container.ts";

/** The names of the Compose projects that other nodes have prepared, and this node has not. */
export interface ForeignProjects {
  /** Returns when the project was first prepared, as Unix time in milliseconds, or undefined if it is not foreign. */
  findSince(project: string): number | undefined;
  /** Calls `listener` whenever the results may have changed. Returns an unsubscribe function. */
  subscribe(listener: () => void): () => void;
}

/**
 * Sets or clears `unprepared`, and returns the same object if nothing changes. Containers that are older than the first
 * record are tolerated, so that a running project can be prepared one host at a time.
 */
export function markUnprepared(
  container: ContainerInspection,
  projects: Pick<ForeignProjects, "findSince"> | undefined,
): ContainerInspection {
  const project = container.Config.Labels?.[COMPOSE_PROJECT];
  const since = project ? projects?.findSince(project) : undefined;
  const isNewer = since !== undefined && Date.parse(container.Created ?? "") >= since;
  const unprepared = isNewer ? "excluded" : since === undefined ? undefined : "tolerated";
  return unprepared === container.unprepared ? container : { ...container, unprepared };
}
