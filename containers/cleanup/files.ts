import { existsSync, readdirSync, rmSync } from "node:fs";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import type { Config } from "../../agent/config/config.ts";
import { leaveMarkerPath, membershipPath } from "../../agent/host/membership-files.ts";
import { indexDirectory } from "../../ipam/store.ts";

/**
 * The node's persistent state: its ID, cluster view, allocations and records. Leases are excluded, because the
 * reference host-local plugin can continue to use them.
 */
export function stateResources({ state_dir, docker_dir, data_dir }: Config): ManagedResource[] {
  const remove = (path: string) => (path === state_dir ? removeStateDir(path) : removeTree(path));
  return [docker_dir, indexDirectory(data_dir), state_dir]
    .filter((path) => existsSync(path))
    .map((path) => ({ what: path, remove: () => remove(path) }));
}

/** Removes the records of `leave` last, so that the command can be repeated after a failure. */
function removeStateDir(stateDir: string): void {
  const last = [leaveMarkerPath(stateDir), membershipPath(stateDir)];
  const others = readdirSync(stateDir)
    .map((name) => `${stateDir}/${name}`)
    .filter((path) => !last.includes(path));
  for (const path of [...others, ...last, stateDir]) removeTree(path);
}

function removeTree(path: string): void {
  rmSync(path, { recursive: true, force: true });
}
