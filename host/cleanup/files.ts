import { existsSync, rmSync } from "node:fs";
import { indexDirectory } from "../../ipam/store.ts";
import type { Config } from "../config.ts";
import type { ManagedResource } from "./resource.ts";

/**
 * The node's persistent state: its ID, cluster view, allocations and records. Leases are excluded, because the
 * reference host-local plugin can continue to use them.
 */
export function stateResources({ state_dir, docker_dir, data_dir }: Config): ManagedResource[] {
  return [docker_dir, state_dir, indexDirectory(data_dir)]
    .filter((path) => existsSync(path))
    .map((path) => ({ what: path, remove: () => rmSync(path, { recursive: true, force: true }) }));
}
