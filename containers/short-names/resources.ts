import { release } from "node:os";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { DockerStore } from "../../cnm-driver/store.ts";
import { containerTable, SLOTS } from "../../dns/agent/process/registration.ts";
import { LEFTOVER_NAME_TABLES } from "../../history/migrations/leftover-tables.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { inNamespace } from "../../kernel/netns/in-namespace.ts";
import { applyCommands, deleteTable } from "../../kernel/packet-path/rules/commands.ts";
import { hasErrno } from "../../lib/error.ts";
import { isReleaseAtLeast } from "../../lib/host/kernel-release.ts";
import type { Log } from "../../lib/log.ts";
import { locateEndpoints } from "./namespaces.ts";

/** Lists the redirects that a dead process left in containers. Since Linux 5.12, the kernel removes them itself. */
export function shortNameResources(host: Host, log: Log, kernelRelease = release()): ManagedResource[] {
  const { config, kernel, files } = host;
  if (isReleaseAtLeast(kernelRelease, [5, 12])) return [];
  if (files.stat(config.docker_dir) === undefined) return [];
  const endpoints = new DockerStore(files, config.docker_dir, log)
    .endpoints()
    .map(({ id, sandbox }) => ({ endpointId: id, namespacePath: sandbox }));
  const paths = new Set(locateEndpoints(kernel, endpoints).map(({ namespacePath }) => namespacePath));
  return [...paths].flatMap((path) =>
    [...LEFTOVER_NAME_TABLES, ...SLOTS.map(containerTable)]
      .filter((table) => inNamespace(kernel, path, ({ nftables }) => nftables.chains("ip", table)) !== undefined)
      .map((table) => ({
        what: `nftables table ip ${table} in ${path}`,
        remove: () => inNamespace(kernel, path, (inner) => removeTable(inner, table)),
      })),
  );
}

function removeTable({ nftables }: Kernel, table: string): void {
  try {
    applyCommands(nftables, [deleteTable({ family: "ip", name: table })]);
  } catch (error) {
    // An exiting DNS process removes its own table. On a kernel with a backport, no other process may do so.
    if (!hasErrno(error, "ENOENT") && !hasErrno(error, "EPERM")) throw error;
  }
}
