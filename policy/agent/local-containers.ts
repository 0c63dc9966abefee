import { ENGINE_CONTAINERS } from "../../agent/contracts/containers.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { createMesosCaller } from "../../cluster/tasks/mesos-sources.ts";
import { RECORD_DIRECTORY } from "../../firewall/records.ts";
import { type MesosContainer, readMesosContainers } from "../../inventory/adapters/mesos/containers.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { NetworkDirectory } from "../../ipam/directory.ts";
import { leaseNetwork } from "../../ipam/docker-network.ts";
import { contains, formatIp } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import type { OverlayPrefix } from "../workloads.ts";
import type { LocalContainer } from "./attachments.ts";

const MESOS_TIMEOUT_MS = 5000;

/** Lists the containers on this node's overlays from their address leases, so that an ADD needs no extra work. */
export class LocalContainers {
  readonly #context: FeatureContext;
  readonly #onChange: () => void;
  readonly #watches = new Map<string, () => void>();

  constructor(context: FeatureContext, onChange: () => void) {
    this.#context = context;
    this.#onChange = onChange;
  }

  list(overlays: readonly OverlayPrefix[]): LocalContainer[] {
    const dataDir = this.#context.config.data_dir;
    const names = [...new Set(overlays.map(({ name }) => name))];
    const directories = names.flatMap((name) => [`${dataDir}/${name}`, `${dataDir}/${leaseNetwork(name, 4)}`]);
    // A container gets its host ports after its lease.
    this.#watch([dataDir, ...directories, RECORD_DIRECTORY]);
    const leases = names
      .flatMap((name) => new NetworkDirectory(this.#context.files, `${dataDir}/${name}`).scan().held)
      .filter(({ ip }) => overlays.some(({ prefix }) => contains(prefix, ip)));
    const cni = [...Map.groupBy(leases, ({ holder }) => holder.id)].map(
      ([id, held]): LocalContainer => ({ id, runtime: "cni", addresses: held.map(({ ip }) => formatIp(ip)) }),
    );
    return [...cni, ...this.#listDockerEndpoints()];
  }

  stop(): void {
    this.#watch([]);
  }

  #listDockerEndpoints(): LocalContainer[] {
    const attachments = ENGINE_CONTAINERS.read(this.#context.state)?.attachments() ?? [];
    return attachments.map(({ endpointId, addresses }) => ({ id: endpointId, runtime: "docker", addresses }));
  }

  #watch(paths: readonly string[]): void {
    const { files, log } = this.#context;
    // inotify follows the inode, so a directory that was recreated needs a new watch.
    const wanted = new Map<string, string>(
      paths.flatMap((path) => {
        const inode = files.stat(path)?.inode;
        return inode === undefined ? [] : [[`${inode} ${path}`, path] as const];
      }),
    );
    for (const [key, unwatch] of this.#watches) {
      if (wanted.has(key)) continue;
      unwatch();
      this.#watches.delete(key);
    }
    for (const [key, path] of wanted) {
      try {
        if (!this.#watches.has(key)) this.#watches.set(key, watchDirectory(path, this.#onChange));
      } catch (error) {
        log.debug("leases are only polled", { problem: messageOf(error) });
      }
    }
  }
}

/** Returns a function that queries the local Mesos agent for its containers, or undefined if the node has none. */
export function createMesosContainerQuery(context: FeatureContext): (() => Promise<MesosContainer[]>) | undefined {
  const { config, files, clock } = context;
  if (config.mesos_agent === "") return undefined;
  const caller = createMesosCaller(config, files, clock);
  const server = { caller, base: new URL(config.mesos_agent).origin, limits: { callMs: MESOS_TIMEOUT_MS } };
  const call = (type: string): Promise<unknown> => queryMesosJson(server, type);
  return async () => readMesosContainers(await call("GET_CONTAINERS"), await call("GET_STATE"));
}
