import { resolve } from "node:path";
import {
  type ContainerInspection,
  containerAddresses,
  containerName,
  isOneOff,
  isRunning,
} from "../../../inventory/adapters/docker/container.ts";
import { shouldRegister } from "../../../inventory/adapters/docker/task.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import type { Inventory } from "../../../inventory/workload.ts";
import { compareText } from "../../../lib/text/compare.ts";
import type { ContainerState } from "../api.ts";
import { GATE_LABEL } from "../gate-request.ts";

/** A shell reports these for SIGINT, SIGKILL and SIGTERM. */
const STOP_EXIT_CODES = [130, 137, 143];

/** The running containers that have the name of one Compose service on this node. */
export interface LocalService {
  readonly project: string;
  readonly name: string;
  /** The directory in which Compose created the containers. */
  readonly directory: string | undefined;
  readonly containers: readonly string[];
  readonly hasLocalData: boolean;
  /** Docker's IDs of the service's networks, by name. */
  readonly networks: ReadonlyMap<string, string>;
}

export interface Member {
  readonly project: string;
  readonly name: string;
  readonly container: ContainerInspection;
}

/** Omits gates, and the containers of `compose run`. */
export function listReplicas(containers: readonly ContainerInspection[]): Member[] {
  return listMembers(containers).filter(({ container }) => !isOneOff(container));
}

/** Returns true if other hosts can use a container by its project's names, because of its labels or its network. */
export function isShared({ container }: Member, inventory: Pick<Inventory, "overlayOf">): boolean {
  const isOnOverlay = containerAddresses(container).some(({ address }) => inventory.overlayOf(address) !== undefined);
  return isRunning(container) && (isOnOverlay || shouldRegister(container.Config.Labels ?? {}));
}

/** Returns the directory in which Compose created a container. */
export function findDirectory({ container }: Member): string | undefined {
  return container.Config.Labels?.[`${COMPOSE_PROJECT}.working_dir`];
}

/** Compose 1 records the paths as they were typed. */
export function listComposeFiles(member: Member): string[] {
  const paths = member.container.Config.Labels?.[`${COMPOSE_PROJECT}.config_files`]?.split(",") ?? [];
  return paths.map((path) => resolve("/", findDirectory(member) ?? "", path));
}

function listMembers(containers: readonly ContainerInspection[]): Member[] {
  return containers.flatMap((container) => {
    const { [COMPOSE_PROJECT]: project, [COMPOSE_SERVICE]: name, [GATE_LABEL]: gate } = container.Config.Labels ?? {};
    return gate === undefined && project && name ? { project, name, container } : [];
  });
}

/** A one-off container gets the clients of its service only after `compose run --use-aliases`. */
function isServing({ name, container }: Member): boolean {
  const networks = Object.values(container.NetworkSettings.Networks ?? {});
  const hasName = !isOneOff(container) || networks.some((network) => network?.Aliases?.includes(name));
  return hasName && isRunning(container);
}

/** `changedAt` is the Unix time in milliseconds at which the project's files last changed on this node. */
export function toContainerState({ name: service, container }: Member, changedAt: number): ContainerState {
  const { Status, Health, StartedAt = "", ExitCode: exitCode = 0, OOMKilled } = container.State;
  const startedAt = Date.parse(StartedAt);
  // A container that has never started has a time in year 1.
  const isOutdated = startedAt > 0 && startedAt < changedAt;
  const common = { service, name: containerName(container), ...(isOutdated && { isOutdated }) };
  if (isRunning(container)) {
    const health = (["starting", "healthy", "unhealthy"] as const).find((each) => each === Health?.Status);
    return { ...common, state: "running", ...(health && { health }) };
  }
  if (Status === "created") return { ...common, state: "created", ...(exitCode !== 0 && { exitCode }) };
  if (Status === "restarting") return { ...common, state: "restarting", exitCode };
  // Only the exit status reveals a stop that this agent has not seen.
  const isStopped = container.wasStopped || Status === "removing" || (STOP_EXIT_CODES.includes(exitCode) && !OOMKilled);
  return { ...common, state: isStopped ? "stopped" : "exited", exitCode };
}

export function listLocalServices(containers: readonly ContainerInspection[]): LocalService[] {
  const members = listMembers(containers).filter(isServing);
  const groups = [...Map.groupBy(members, ({ project, name }) => `${project} ${name}`)];
  return groups
    .sort(([a], [b]) => compareText(a, b))
    .flatMap(([, group]) => {
      const [first] = group;
      if (first === undefined) return [];
      const all = group.map(({ container }) => container);
      const networks = all.flatMap(({ NetworkSettings }) => Object.entries(NetworkSettings.Networks ?? {}));
      return {
        project: first.project,
        name: first.name,
        directory: findDirectory(first),
        containers: all.map(containerName).sort(),
        hasLocalData: all.some(({ hasLocalData }) => hasLocalData === true),
        networks: new Map(networks.map(([name, network]) => [name, network?.NetworkID ?? ""])),
      };
    });
}
