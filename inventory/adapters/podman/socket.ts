import { acceptsConnections } from "../../../lib/clients/docker-presence.ts";
import { resolveSocketFile } from "../../../lib/listeners/socket-file.ts";

export interface PodmanSocket {
  readonly path: string;
  exists(): boolean;
  /** Starts a socket-activated service. The file can remain after the socket is disabled. */
  isListening(): Promise<boolean>;
  /** Returns true if `docker_socket` leads to this socket, as it does with the package podman-docker. */
  isDockerSocket(): boolean;
}

export function describePodmanSocket(path: string, dockerPath: string): PodmanSocket {
  const exists = (): boolean => resolveSocketFile(path) !== undefined;
  return {
    path,
    exists,
    isListening: async () => exists() && (await acceptsConnections(path)),
    isDockerSocket: () => (resolveSocketFile(path) ?? path) === (resolveSocketFile(dockerPath) ?? dockerPath),
  };
}
