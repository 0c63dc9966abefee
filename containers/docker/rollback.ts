import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { isBoundIpv6Only } from "../../cnm-driver/ipv6-only.ts";
import { DockerStore } from "../../cnm-driver/store.ts";
import { isBefore } from "../../lib/releases.ts";

/** Up to 0.4.0, the agent removes this kind of network as soon as it is empty, so only one in use is a loss. */
export function listIpv6OnlyLosses({ config, files, log, overlays, release }: RollbackContext): RollbackEffect[] {
  if (!isBefore(release, "0.5.0") || files.stat(config.docker_dir) === undefined) return [];
  const store = new DockerStore(files, config.docker_dir, log);
  return store
    .networks()
    .filter((network) => isBoundIpv6Only(network) && store.endpoints(network.id).length > 0)
    .filter(({ overlay }) => overlays.some(({ name, closed }) => name === overlay && !closed))
    .map(({ overlay }) => ({
      loss: `the Docker network of the IPv6-only overlay ${overlay}: its containers keep running, but need Docker 28 to start again`,
    }));
}
