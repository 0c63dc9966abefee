import { realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { hostVethName } from "../../cnm-driver/endpoint-link.ts";
import type { Kernel, Link } from "../../kernel/kernel.ts";
import { isPeerInNetns } from "../../kernel/link-netns.ts";
import { listMounts } from "../../kernel/mounts.ts";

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

/** Searches the mounted namespaces for the peers of veth links. Returns the namespace paths by link name. */
function findPeerNamespaces(kernel: Kernel, hostLinks: readonly Link[]): Map<string, string> {
  const found = new Map<string, string>();
  if (hostLinks.length === 0) return found;
  const byIndex = new Map(hostLinks.map((link) => [link.index, link]));
  for (const { path } of listMounts().filter(({ type }) => type === "nsfs")) {
    const netns = kernel.openNetns(path);
    if (netns === undefined) continue;
    const inner = kernel.within(netns);
    try {
      for (const { index, peer } of inner.links()) {
        const link = peer === undefined ? undefined : byIndex.get(peer);
        if (link?.peer !== index || found.has(link.name)) continue;
        if (kernel.enter(() => isPeerInNetns(link.index, netns))) found.set(link.name, path);
      }
    } finally {
      inner.close();
      netns.close();
    }
  }
  return found;
}

/** Docker's paths begin with /var/run, but the kernel lists the mounts under /run. The path need not exist yet. */
function resolveLinks(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return dirname(path) === path ? path : join(resolveLinks(dirname(path)), basename(path));
  }
}
