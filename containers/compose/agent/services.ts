import { type ContainerInspection, containerName, isRunning } from "../../../inventory/adapters/docker/container.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import { compareText } from "../../../lib/text/compare.ts";

/** The running containers of one Compose service on this node. */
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

/** Omits the containers of `compose run`, which do not have their service's name. */
export function listLocalServices(containers: readonly ContainerInspection[]): LocalService[] {
  const members = containers.flatMap((container) => {
    const labels = container.Config.Labels ?? {};
    const { [COMPOSE_PROJECT]: project, [COMPOSE_SERVICE]: name } = labels;
    const isMember = isRunning(container) && labels["com.docker.compose.oneoff"] !== "True";
    return isMember && project && name ? { project, name, container } : [];
  });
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
        directory: first.container.Config.Labels?.[`${COMPOSE_PROJECT}.working_dir`],
        containers: all.map(containerName).sort(),
        hasLocalData: all.some(({ hasLocalData }) => hasLocalData === true),
        networks: new Map(networks.map(([name, network]) => [name, network?.NetworkID ?? ""])),
      };
    });
}
