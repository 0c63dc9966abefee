import { realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { findPeerNamespaces } from "../../agent/host/peer-namespaces.ts";
import { hostVethName } from "../../cnm-driver/endpoint-link.ts";
import type { Kernel } from "../../kernel/kernel.ts";

interface DockerEndpoint {
  readonly endpointId: string;
  /** Undefined if the container started under a release that did not store the path. */
  readonly namespacePath: string | undefined;
}

/** Gives each endpoint the canonical path of its network namespace. Omits endpoints whose namespace is unknown. */
export function locateEndpoints<T extends DockerEndpoint>(
  kernel: Kernel,
  endpoints: readonly T[],
): (T & { readonly namespacePath: string })[] {
  const unknown = endpoints.filter(({ namespacePath }) => namespacePath === undefined);
  const hostLinks = unknown.flatMap(({ endpointId }) => kernel.link(hostVethName(endpointId)) ?? []);
  const found = findPeerNamespaces(kernel, hostLinks);
  return endpoints.flatMap((endpoint) => {
    const path = endpoint.namespacePath ?? found.get(hostVethName(endpoint.endpointId));
    return path === undefined ? [] : { ...endpoint, namespacePath: resolveLinks(path) };
  });
}

/** Docker's paths begin with /var/run, but the kernel lists the mounts under /run. The path need not exist yet. */
function resolveLinks(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return dirname(path) === path ? path : join(resolveLinks(dirname(path)), basename(path));
  }
}
