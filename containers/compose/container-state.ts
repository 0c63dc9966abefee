import type { ContainerState } from "./api.ts";

/** A container that was stopped on request has not failed, whatever its exit status. */
export function hasFailed({ state, health, exitCode = 0 }: ContainerState): boolean {
  return health === "unhealthy" || (state !== "stopped" && exitCode !== 0);
}

export function describeState({ state, health, exitCode }: ContainerState): string {
  if (state === "running") return health ?? state;
  if (state === "created") return exitCode === undefined ? "not started" : `unable to start (${exitCode})`;
  return state === "stopped" ? state : `${state} (${exitCode})`;
}
