import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { DockerStore } from "../../cnm-driver/store.ts";
import { containerTable, SLOTS } from "../../dns/agent/process/registration.ts";
import { LEFTOVER_NAME_TABLES } from "../../history/migrations/leftover-tables.ts";
import { inNamespace } from "../../kernel/netns/in-namespace.ts";
import { removeRedirect } from "../../kernel/packet-path/port-redirect.ts";
import type { Log } from "../../lib/log.ts";
import { locateEndpoints } from "./namespaces.ts";

/** Lists the redirects in containers. Those of a crashed DNS process remain, and make all lookups fail. */
export function shortNameResources(host: Host, log: Log): ManagedResource[] {
  const { config, kernel, files } = host;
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
        remove: () => inNamespace(kernel, path, (inner) => removeRedirect(inner, table)),
      })),
  );
}
