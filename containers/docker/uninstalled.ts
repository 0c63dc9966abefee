import type { DockerDriver } from "../../cnm-driver/driver.ts";
import { hasPair } from "../../cnm-driver/endpoint-link.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { Log } from "../../lib/log.ts";

/** Returns true if a container is still attached. With `live-restore`, containers outlive the Docker package. */
export function hasContainers(kernel: Kernel, { store }: DockerDriver, network: string): boolean {
  return store.endpoints(network).some(({ id }) => hasPair(kernel, id));
}

/**
 * Releases the addresses and host ports of containers that have exited while Docker is uninstalled. The network records
 * are kept, because a reinstalled Docker restarts its containers without creating their networks again.
 */
export function removeAbandonedEndpoints(kernel: Kernel, driver: DockerDriver, log: Log): void {
  for (const endpoint of driver.store.endpoints()) {
    if (hasPair(kernel, endpoint.id)) continue;
    driver.network.destroyEndpoint(endpoint);
    log.warn("Docker endpoint forgotten", { endpoint: endpoint.id.slice(0, 12) });
  }
}
