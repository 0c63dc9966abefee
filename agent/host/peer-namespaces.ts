import type { Kernel, Link } from "../../kernel/kernel.ts";
import { isPeerInNetns } from "../../kernel/links/netns.ts";
import { inNamespace } from "../../kernel/netns/in-namespace.ts";
import { listMounts } from "../../kernel/system/mounts.ts";
import { listActiveNetns } from "./process.ts";

export function listMountedNetns(): string[] {
  return listMounts().flatMap(({ type, path }) => (type === "nsfs" ? path : []));
}

/** Also finds the namespaces of a runtime that has its own mounts, at the cost of reading all processes. */
export function listAllNetns(): string[] {
  return [...listMountedNetns(), ...Array.from(listActiveNetns(), ({ path }) => path)];
}

/**
 * Searches the namespaces at `paths`, by default the mounted ones, for the peers of veth links. Returns the namespace
 * paths by link name.
 */
export function findPeerNamespaces(
  kernel: Kernel,
  hostLinks: readonly Link[],
  paths?: readonly string[],
): Map<string, string> {
  const found = new Map<string, string>();
  if (hostLinks.length === 0) return found;
  const byIndex = new Map(hostLinks.map((link) => [link.index, link]));
  for (const path of paths ?? listMountedNetns()) {
    if (found.size === byIndex.size) break;
    inNamespace(kernel, path, (inner, netns) => {
      for (const { index, peer } of inner.links()) {
        const link = peer === undefined ? undefined : byIndex.get(peer);
        if (link?.peer !== index || found.has(link.name)) continue;
        if (kernel.enter(() => isPeerInNetns(link.index, netns))) found.set(link.name, path);
      }
    });
  }
  return found;
}
