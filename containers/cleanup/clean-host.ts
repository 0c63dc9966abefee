import { listResources } from "../../agent/cleanup/feature-resources.ts";
import type { Host } from "../../agent/cleanup/host.ts";
import {
  type CleanupOptions,
  type CleanupStep,
  cleanUp,
  isClean,
  PROTECTS_CONTAINERS,
} from "../../agent/cleanup/resource.ts";
import type { Feature } from "../../agent/feature.ts";
import type { Log } from "../../lib/log.ts";
import { containerResources, hasOverlayContainers, pluginResources } from "./containers.ts";
import { stateResources } from "./files.ts";
import { podmanBridgeResources } from "./podman-bridges.ts";
import { trackUnmanagedRoutes } from "./routes.ts";
import { tableResources } from "./tables.ts";

export interface HostCleanup extends CleanupOptions {
  /** Also remove the node's persistent state. */
  readonly state: boolean;
  /** Directory of the CNI plugins. */
  readonly plugins: string;
  readonly log: Log;
  readonly features: readonly Feature[];
}

/**
 * Removes all managed resources from the host. Persistent state is removed last, and only if no resource remains,
 * because a later call needs the state to find the remaining resources.
 */
export async function cleanHost(
  host: Host,
  { state, plugins, log, features, ...options }: HostCleanup,
): Promise<CleanupStep[]> {
  const resources = await listResources(features, host, log);
  const listLostRoutes = trackUnmanagedRoutes(host.kernel);
  const steps = await cleanUp(
    resources.filter(({ isProtection }) => !isProtection),
    options,
  );
  // The CNI plugins work without an agent, so their resources belong to no feature. List these resources after the
  // features' resources are removed, because removing a Docker network also deletes that network's stale entries from
  // the shared nftables tables.
  const pluginDirs = [...new Set([plugins, host.config.dcos_plugin_dir])].filter((dir) => dir !== "");
  const installed = pluginDirs.flatMap((dir) => pluginResources(host, dir));
  const isAllUnused = steps.every(({ reason }) => reason === undefined);
  const shared = [...containerResources(host), ...tableResources(host, isAllUnused), ...installed];
  steps.push(...(await cleanUp(shared, options)));
  // A forced cleanup has just emptied these bridges.
  steps.push(...(await cleanUp(podmanBridgeResources(host, host.config.data_dir), options)));
  // Protections go last, so that no container is ever attached without them. In a dry run, the bridges still have the
  // ports of dead containers, so a port counts only if another resource is kept as well.
  const isNeeded = steps.some(({ reason }) => reason !== undefined) && hasOverlayContainers(host);
  const protections = resources
    .filter(({ isProtection }) => isProtection)
    .map((resource) => ({
      ...resource,
      ...(isNeeded && { inUse: PROTECTS_CONTAINERS }),
    }));
  steps.push(...(await cleanUp(protections, options)), ...listLostRoutes());
  if (!state || !(options.dryRun || isClean(steps))) return steps;
  return [...steps, ...(await cleanUp(stateResources(host.config), options))];
}
