import { lockAttachment } from "../../cni/attachment-lock.ts";
import type { Kernel, Link } from "../../kernel/kernel.ts";
import type { PluginHost } from "./host.ts";
import { overlayNameOption, type PodmanNetwork } from "./network.ts";

type BridgeHost = Pick<PluginHost, "files" | "kernel">;

/**
 * Runs a setup on a network. If it fails, removes the bridge that it may have created. The lock keeps a teardown from
 * deleting a local bridge before the new container has become its port.
 */
export function holdBridge<T>(host: BridgeHost, network: PodmanNetwork, setUp: () => T): T {
  const bridge = findLocalBridge(network);
  if (bridge === undefined) return setUp();
  try {
    return withBridgeLock(host, bridge, setUp);
  } catch (error) {
    releaseBridge(host, network);
    throw error;
  }
}

/** Deletes a local bridge with its last container, because Podman does not call a driver to remove a network. */
export function releaseBridge(host: BridgeHost, network: PodmanNetwork): void {
  const bridge = findLocalBridge(network);
  if (bridge !== undefined) removeEmptyBridge(host, bridge);
}

export function removeEmptyBridge(host: BridgeHost, name: string): void {
  withBridgeLock(host, name, () => {
    if (listEmptyBridges(host.kernel).some((link) => link.name === name))
      host.kernel.apply([{ do: "link.delete", dev: name }]);
  });
}

export function listEmptyBridges(kernel: Kernel): Link[] {
  const links = kernel.links();
  const masters = new Set(links.map(({ master }) => master));
  return links.filter(({ kind, index }) => kind === "bridge" && !masters.has(index));
}

/** An overlay's bridge belongs to the agent. */
export function findLocalBridge(network: PodmanNetwork): string | undefined {
  return overlayNameOption(network) === undefined ? network.network_interface : undefined;
}

function withBridgeLock<T>({ files }: BridgeHost, bridge: string, action: () => T): T {
  // No real attachment has an empty container ID.
  const lock = lockAttachment(files, { network: "", containerId: "", ifname: bridge });
  try {
    return action();
  } finally {
    lock.release();
  }
}
