import { createDockerEngine, DRIVER } from "../../cnm-driver/engine.ts";

const MAX_WAIT_MS = 5000;
const POLL_INTERVAL_MS = 100;

/**
 * Waits until the agent has created a Docker network, so that the user's next command can use it. Returns at once if
 * Docker is not running. A timeout is not an error, because `status` reports a network that cannot be created.
 */
export async function waitForDockerNetwork(socket: string): Promise<void> {
  const engine = createDockerEngine(socket, MAX_WAIT_MS);
  const deadline = performance.now() + MAX_WAIT_MS;
  while (performance.now() < deadline) {
    const networks = await engine.networks().catch(() => undefined);
    if (networks === undefined || networks.some(({ driver }) => driver === DRIVER)) return;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
}
