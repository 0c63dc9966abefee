import type Docker from "dockerode";
import { createDockerEngine, type EngineNetwork } from "../../cnm-driver/engine.ts";
import { isOneOff } from "../../inventory/adapters/docker/container.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../inventory/identity.ts";
import { openDockerClient } from "../../lib/clients/docker.ts";
import { systemClock } from "../../lib/clock.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";

const TIMEOUT_MS = 20_000;

type Labels = Readonly<Record<string, string>>;

/** The Docker engine of this host. */
export interface LocalEngine {
  readonly apiVersion: string;
  readonly networks: readonly Pick<EngineNetwork, "name" | "driver" | "internal">[];
}

/** A container of a project, whether or not it is running. */
export interface ProjectContainer {
  readonly service: string;
  readonly isOneOff: boolean;
  readonly labels: Labels;
  /** The image's name, as in the Compose file. */
  readonly image: string;
  /** Undefined if the image is gone, or if its name now refers to another image. */
  readonly imageLabels: Labels | undefined;
  readonly networks: readonly string[];
}

export type EngineReport = LocalEngine & { readonly containers: readonly ProjectContainer[] };

/** Returns undefined if Docker does not respond, because a project can be prepared while Docker is down. */
export function inspectEngine(socket: string, project: string): Promise<EngineReport | undefined> {
  const inspect = async (): Promise<EngineReport> => {
    const engine = createDockerEngine(socket);
    return {
      apiVersion: await engine.apiVersion(),
      networks: await engine.networks(() => false),
      containers: await listContainers(await openDockerClient(socket), project),
    };
  };
  const none = async (): Promise<undefined> => undefined;
  return withTimeLimit(TIMEOUT_MS, inspect().catch(none), systemClock, none);
}

async function listContainers(docker: Docker, project: string): Promise<ProjectContainer[]> {
  const containers = await docker.listContainers({ all: true, filters: { label: [`${COMPOSE_PROJECT}=${project}`] } });
  const images = new Map<string, Docker.ImageInspectInfo | undefined>();
  for (const id of new Set(containers.map(({ ImageID }) => ImageID))) {
    const inspected = docker.getImage(id).inspect();
    images.set(id, await inspected.catch(() => undefined));
  }
  return containers.map(({ Labels: labels, Image: image, ImageID, NetworkSettings }) => {
    // Docker lists the ID instead of a name that has moved to another image.
    const inspected = image === ImageID ? undefined : images.get(ImageID);
    return {
      service: labels[COMPOSE_SERVICE] ?? "",
      isOneOff: isOneOff({ Config: { Labels: labels } }),
      labels,
      image,
      imageLabels: inspected && (inspected.Config?.Labels ?? {}),
      networks: Object.keys(NetworkSettings?.Networks ?? {}),
    };
  });
}
