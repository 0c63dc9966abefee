import { listActiveNetns } from "../../agent/host/process.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { isPeerInNetns } from "../../kernel/links/netns.ts";
import { NetError } from "../../lib/error.ts";

/** The directory in which Mesos mounts the namespaces of its containers, whichever plugin connected them. */
const MESOS_CONTAINERS = "/var/run/mesos/isolators/network/cni";

/**
 * Opens the network namespace at `path`. The caller must close the result. Throws a `not-found` NetError that names
 * `container` if the path is not a namespace.
 */
export function openContainerKernel(kernel: Kernel, path: string, container: string): Kernel {
  const netns = kernel.openNetns(path);
  if (netns !== undefined) return kernel.within(netns);
  throw new NetError("not-found", {
    tried: `find container ${JSON.stringify(container.slice(0, 100))}`,
    reason: "no matching process, network namespace or overlay container exists on this node",
    remedy: "specify the container's Docker name, process ID, network namespace path or full CNI container ID",
  });
}

/** A longer number is a container ID, because process IDs end at 2^22. */
export function isProcessId(word: string): boolean {
  return /^\d{1,7}$/.test(word);
}

/** Returns the namespace path for a path, process ID or CNI container ID. The path may not exist. */
export function findContainerNetns(kernel: Kernel, container: string): string {
  if (container.startsWith("/")) return container;
  if (isProcessId(container)) return `/proc/${container}/ns/net`;
  return findCniNetns(kernel, container) ?? `${MESOS_CONTAINERS}/${container}/ns`;
}

/**
 * Finds the host end of the container's veth pair by its alias, `dcos-net <overlay> <container> <interface>`. Returns
 * the path of the network namespace that holds the other end.
 */
function findCniNetns(kernel: Kernel, container: string): string | undefined {
  const link = kernel.links().find(({ alias }) => alias?.split(" ")[2] === container);
  if (link?.peer === undefined) return undefined;
  for (const { path } of listActiveNetns()) {
    if (hasLink(kernel, path, link.peer, link.index)) return path;
  }
  return undefined;
}

function hasLink(kernel: Kernel, path: string, index: number, peer: number): boolean {
  using netns = kernel.openNetns(path);
  if (netns === undefined) return false;
  using containerKernel = kernel.within(netns);
  using hostNetns = kernel.netns();
  return containerKernel.linkAt(index)?.peer === peer && containerKernel.enter(() => isPeerInNetns(index, hostNetns));
}
