import type { Kernel } from "../kernel/kernel.ts";
import { type Ip, parseIp } from "../lib/address.ts";
import { messageOf } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import type { DockerStore } from "./store.ts";

export interface NeighborDependencies {
  readonly kernel: Kernel;
  readonly log: Log;
  readonly store: DockerStore;
}

/**
 * Deletes `addresses` from the ARP caches of an overlay's containers. A failure is only logged, because the kernel
 * discards a wrong entry within a minute.
 */
export function forgetNeighbors(
  { kernel, log, store }: NeighborDependencies,
  overlay: string,
  addresses: readonly string[],
): void {
  const ips = addresses.map((address) => parseIp(address));
  for (const { id, sandbox } of store.overlayEndpoints(overlay)) {
    try {
      if (sandbox !== undefined) deleteEntries(kernel, sandbox, ips);
    } catch (error) {
      log.warn("Docker endpoint ARP cache not updated", { endpoint: id.slice(0, 12), problem: messageOf(error) });
    }
  }
}

function deleteEntries(kernel: Kernel, sandbox: string, ips: readonly Ip[]): void {
  using netns = kernel.openNetns(sandbox);
  if (netns === undefined) return;
  using container = kernel.within(netns);
  const links = container.links().filter(({ kind }) => kind === "veth");
  // Most of the entries do not exist, so the errors are expected.
  container.attempt(
    links.flatMap(({ name: dev }) => ips.map((ip) => ({ do: "neighbor.delete", neighbor: { dev, ip } }) as const)),
  );
}
