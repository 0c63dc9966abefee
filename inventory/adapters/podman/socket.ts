import { realpathSync } from "node:fs";
import { acceptsConnections } from "../../../lib/clients/docker-presence.ts";

export interface PodmanSocket {
  readonly path: string;
  exists(): boolean;
  /** Starts a socket-activated service. The file can remain after the socket is disabled. */
  isListening(): Promise<boolean>;
  /** Returns true if `docker_socket` leads to this socket, as it does with the package podman-docker. */
  isDockerSocket(): boolean;
}

export function describePodmanSocket(path: string, dockerPath: string): PodmanSocket {
  const exists = (): boolean => resolve(path) !== undefined;
  return {
    path,
    exists,
    isListening: async () => exists() && (await acceptsConnections(path)),
    isDockerSocket: () => (resolve(path) ?? path) === (resolve(dockerPath) ?? dockerPath),
  };
}

/** Returns undefined if the file is missing or inaccessible. */
function resolve(path: string): string | undefined {
  try {
    return realpathSync(path);
  } catch {
    return undefined;
  }
}
