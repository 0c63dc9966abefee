import type { Task } from "../../task.ts";
import { shortenId } from "../../workload.ts";
import { type LocalAgent, localFrameworkId } from "../agent.ts";
import { type ContainerInspection, containerAddresses, containerName } from "../docker/container.ts";
import { containerToTask } from "../docker/task.ts";
import { PODMAN_FRAMEWORK } from "../file/podman-files.ts";
import type { LocalOverlays } from "../overlays.ts";

/**
 * Converts a Podman container to the task that a Docker container would get. Unless its labels rename it, the task has
 * the key of the first task in the netavark plugin's file, and replaces it. Throws a ShapeError for an invalid label.
 */
export function podmanContainerToTask(
  container: ContainerInspection,
  agent: LocalAgent,
  overlays: Pick<LocalOverlays, "find">,
): Task | undefined {
  const isStopping = container.State.Status === "stopping";
  const task = containerToTask(toDockerInspection(container, overlays), agent, isStopping, overlays);
  if (task === undefined) return undefined;
  const name = container.Config.Labels?.["dcos.framework"] || PODMAN_FRAMEWORK;
  const isRenamed = name !== PODMAN_FRAMEWORK || task.name !== containerName(container);
  return {
    ...task,
    id: isRenamed ? container.Id : `${shortenId(container.Id)}.0`,
    framework: { id: localFrameworkId(isRenamed ? PODMAN_FRAMEWORK : "file", agent, name), name },
    runtime: "other",
  };
}

/** Unlike Docker, Podman reports the mode `bridge` on every network, and host ports on overlays too. */
function toDockerInspection(
  container: ContainerInspection,
  overlays: Pick<LocalOverlays, "find">,
): ContainerInspection {
  const { State, Config, HostConfig, NetworkSettings } = container;
  const isOnOverlay = containerAddresses(container).some(({ address }) => overlays.find(address) !== undefined);
  return {
    ...container,
    State: State.Status === "stopping" ? { ...State, Status: "running" } : State,
    Config: { ...Config, ExposedPorts: { ...Config.ExposedPorts, ...NetworkSettings.Ports } },
    HostConfig: { ...HostConfig, NetworkMode: PODMAN_FRAMEWORK },
    NetworkSettings: isOnOverlay ? { ...NetworkSettings, Ports: {} } : NetworkSettings,
  };
}
