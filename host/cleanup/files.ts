import { existsSync, rmSync } from "node:fs";
import { indexDirectory } from "../../ipam/store.ts";
import type { Config } from "../config.ts";
import type { ManagedResource } from "./resource.ts";

/** What the node remembers beyond a reboot: its id, its view of the cluster, allocations and records. Leases aren't
 *  among them: the reference host-local goes on with them. */
export function stateResources({ state_dir, docker_dir, data_dir }: Config): ManagedResource[] {
  return [docker_dir, state_dir, indexDirectory(data_dir)]
    .filter((path) => existsSync(path))
    .map((path) => ({ what: path, remove: () => rmSync(path, { recursive: true, force: true }) }));
}
