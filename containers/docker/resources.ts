import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { bootId } from "../../agent/host/process.ts";
import { listDriverBridges } from "../../cnm-driver/bridge.ts";
import { DockerDriver } from "../../cnm-driver/driver.ts";
import { createDockerEngine, DRIVER, type Engine, type EngineNetwork, MANAGED } from "../../cnm-driver/engine.ts";
import { findOwnGatewayNetwork, isGatewayNetworkInUse } from "../../cnm-driver/gateway/network.ts";
import { openPluginSocket } from "../../cnm-driver/socket.ts";
import type { Kernel, Link } from "../../kernel/kernel.ts";
import { createDockerDetector } from "../../lib/clients/docker-presence.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { hasContainers } from "./uninstalled.ts";

const USER_NETWORK_REASON = 'a user created this network; set "docker" to "on" and run `docker network rm` first';

/** Lists the driver's Docker networks, stored records and bridges. Empty if the driver has never run. */
export async function dockerResources(
  host: Host,
  log: Log,
  { keepUserNetworks = false } = {},
): Promise<ManagedResource[]> {
  const { config, kernel, files } = host;
  const { docker_dir: stateDir, data_dir: dataDir, docker_socket: socket } = config;
  const bridges = listDriverBridges(kernel);
  if (files.stat(stateDir) === undefined && bridges.length === 0) return [];
  const driver = new DockerDriver({ kernel, files, clock: systemClock, log, stateDir, dataDir, bootId: bootId() });
  // No overlays will arrive, so calls from Docker must not wait for them.
  driver.overlays.set([]);
  const engine = createDockerEngine(socket);
  const isInstalled = await createDockerDetector(socket)();
  const listed = isInstalled ? await listNetworks(engine) : [];
  const driverNetworks = typeof listed === "string" ? [] : listed.filter((network) => network.driver === DRIVER);
  const records = driver.store.networks().filter(({ id }) => driverNetworks.every((network) => network.id !== id));
  return [
    ...driverNetworks.map((network) => ({
      ...networkResource(network, engine, driver, config.docker_plugin_socket),
      ...(keepUserNetworks && network.labels[MANAGED] === undefined && { inUse: USER_NETWORK_REASON }),
    })),
    ...(typeof listed === "string" ? [] : gatewayResources(kernel, engine, listed)),
    ...records.map(
      ({ id, overlay }): ManagedResource => ({
        what: `record of Docker network ${id.slice(0, 12)} of overlay ${overlay}`,
        ...(typeof listed === "string" ? { inUse: `start Docker, which may still have the network (${listed})` } : {}),
        ...(!isInstalled && hasContainers(kernel, driver, id) && { inUse: "containers are still attached" }),
        remove: () => void driver.network.deleteNetwork({ at: "", fields: { NetworkID: id } }),
      }),
    ),
    // If the records are lost, removing a Docker network does not remove its bridge.
    ...bridges
      .filter(({ name }) => driver.store.networks().every(({ bridge }) => bridge !== name))
      .map((bridge) => bridgeResource(kernel, bridge)),
  ];
}

/** Follows the driver's networks, because a forced removal of those also detaches their containers from this one. */
function gatewayResources(kernel: Kernel, engine: Engine, networks: readonly EngineNetwork[]): ManagedResource[] {
  const own = findOwnGatewayNetwork(networks);
  // If a Swarm uses the network, the network belongs to the Swarm from then on.
  if (own === undefined || networks.some(({ driver }) => driver === "overlay")) return [];
  const inUse = isGatewayNetworkInUse(kernel) && { inUse: "containers are still attached" };
  return [{ what: `Docker network ${own.name}`, ...inUse, remove: () => engine.remove(own.id) }];
}

function bridgeResource(kernel: Kernel, { name, index }: Link): ManagedResource {
  return {
    what: `link ${name}`,
    ...(kernel.links().some(({ master }) => master === index) && { inUse: "containers are still attached" }),
    remove: () => kernel.apply([{ do: "link.delete", dev: name }]),
  };
}

/** Returns Docker's networks, or an error message if Docker cannot list them. */
async function listNetworks(engine: Engine): Promise<readonly EngineNetwork[] | string> {
  try {
    return await engine.networks();
  } catch (error) {
    return messageOf(error);
  }
}

/**
 * Docker calls the driver when it removes a network, so `remove` opens the plugin socket for the duration of the call.
 */
function networkResource(
  { id, name, endpoints }: EngineNetwork,
  engine: Engine,
  driver: DockerDriver,
  socketPath: string,
): ManagedResource {
  return {
    what: `Docker network ${name}`,
    ...(endpoints.length === 0
      ? {}
      : {
          inUse:
            "containers are still attached; run `docker compose down` in their project, or detach them with `docker network disconnect`",
        }),
    async remove() {
      const socket = openPluginSocket(socketPath, (method, text) => driver.answer(method, text));
      try {
        // Only a forced cleanup reaches this point with containers attached.
        if (endpoints.length > 0) await engine.disconnectAll(id);
        await engine.remove(id);
      } finally {
        await socket.close();
      }
    },
  };
}
