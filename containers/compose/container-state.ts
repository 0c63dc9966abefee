import type { ContainerState } from "./api.ts";

/** A container that was stopped on request has not failed, whatever its exit status. */
export function hasFailed({ state, health, exitCode = 0 }: ContainerState): boolean {
  return health === "unhealthy" || (state !== "stopped" && exitCode !== 0);
}

/** Describes the replicas of a service on one node, with their numbers unless the RUNNING column shows them. */
export function describeReplicas(replicas: readonly ContainerState[]): string {
  const groups = [...Map.groupBy(replicas, describeState)];
  const isEvident = replicas.length === 1 || (groups.length === 1 && replicas[0]?.state === "running");
  return groups.map(([state, { length }]) => (isEvident ? state : `${length} ${state}`)).join(", ");
}

export function describeState({ state, health, exitCode }: ContainerState): string {
  if (state === "running") return health ?? state;
  if (state === "created") return exitCode === undefined ? "not started" : `unable to start (${exitCode})`;
  return state === "stopped" ? state : `${state} (${exitCode})`;
}
