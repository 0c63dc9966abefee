export const DEFAULT_DOCKER_SOCKET = "/var/run/docker.sock";
/** The directories in which packages, static archives and the snap install the Docker daemon. */
const DAEMON_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/docker/current/bin";

/**
 * Returns a function that distinguishes a host without Docker, which is normal, from a host whose Docker is stopped.
 * The function returns true if Docker is installed. The existence of the socket file is no evidence, because the file
 * can remain after Docker is uninstalled. If the socket path is not the default, Docker always counts as installed.
 */
export function createDockerDetector(socketPath: string): () => Promise<boolean> {
  let hasSeenDaemon = false;
  /** True if the engine's executable is not visible to this process, so that its removal cannot be detected. */
  let isExternal = socketPath !== DEFAULT_DOCKER_SOCKET;
  return async () => {
    if (isExternal) return true;
    if (Bun.which("dockerd", { PATH: DAEMON_PATH }) !== null) {
      hasSeenDaemon = true;
      return true;
    }
    const isListening = await acceptsConnections(socketPath);
    isExternal = isListening && !hasSeenDaemon;
    return isListening;
  };
}

export async function acceptsConnections(socketPath: string): Promise<boolean> {
  try {
    (await Bun.connect({ unix: socketPath, socket: { data() {} } })).end();
    return true;
  } catch {
    return false;
  }
}
