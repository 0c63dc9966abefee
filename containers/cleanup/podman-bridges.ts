import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { bridgeName } from "../../cluster/networks/subnet.ts";
import { DRIVER } from "../../cnm-driver/engine.ts";
import { findLocalBridge, listEmptyBridges, removeEmptyBridge } from "../netavark/bridge.ts";
import { readPodmanNetworks } from "../netavark/network.ts";

/**
 * Lists the empty bridges of local Podman networks, which a crash can leave behind. After
 * `podman network rm`, only the network's lease directory shows that the driver created the bridge.
 */
export function podmanBridgeResources(host: Pick<Host, "kernel" | "files">, leaseDirectory: string): ManagedResource[] {
  const { own = [], others = [] } = Object.groupBy(readPodmanNetworks(host.files), ({ driver }) =>
    driver === DRIVER ? "own" : "others",
  );
  const names = new Set([
    ...own.map(findLocalBridge),
    ...host.files.list(leaseDirectory).map((network) => bridgeName("p", network)),
  ]);
  for (const { network_interface: bridge } of others) names.delete(bridge);
  return listEmptyBridges(host.kernel)
    .filter(({ name }) => names.has(name))
    .map(({ name }) => ({ what: `link ${name}`, remove: () => removeEmptyBridge(host, name) }));
}
