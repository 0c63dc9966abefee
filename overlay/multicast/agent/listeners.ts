import { findPeerNamespaces, listAllNetns } from "../../../agent/host/peer-namespaces.ts";
import { nodeName } from "../../../cluster/change-support.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Kernel, Link } from "../../../kernel/kernel.ts";
import { memoUntilChange } from "../../../lib/collections/memo.ts";
import type { DividedNetwork } from "../networks.ts";
import { readJoinedGroups } from "./groups.ts";
import type { Listeners } from "./rules.ts";

/** Returns a function that selects the divided networks on which local containers have joined a group. */
export function createListenerFinder(
  kernel: Kernel,
  source: ClusterSource,
): (divided: readonly DividedNetwork[]) => Listeners[] {
  // The search reads all processes, so it runs only after the links have changed.
  const locate = memoUntilChange(kernel, (...networks: string[]) => {
    const links = kernel.links();
    const ports = networks.map((network) => listContainerPorts(links, bridgeName("d", network)));
    const namespaces = findPeerNamespaces(kernel, ports.flat(), listAllNetns());
    return { ports, namespaces };
  });
  return (divided) => {
    if (divided.length === 0) return [];
    const { inventory } = source.facts.view.snapshot();
    const { ports, namespaces } = locate(...divided.map(({ name }) => name));
    return divided.flatMap((network, index) => {
      const joined = (ports[index] ?? []).flatMap((port) => {
        const netns = namespaces.get(port.name);
        const { addresses = [], groups = [] } = (netns && readJoinedGroups(kernel, port, netns)) || {};
        const [container] = addresses.flatMap((address) => inventory.at(address)?.instance ?? []);
        return container === undefined || groups.length === 0 ? [] : { container, groups };
      });
      if (joined.length === 0) return [];
      const nameOf = (id: string): string => nodeName(source, id);
      return {
        ...(network.reason === "unsupported" ? { ...network, nodes: network.nodes.map(nameOf) } : network),
        containers: joined.map(({ container }) => container).sort(),
        groups: [...new Set(joined.flatMap(({ groups }) => groups))].sort(),
      };
    });
  };
}

function listContainerPorts(links: readonly Link[], bridge: string): Link[] {
  const index = links.find(({ name }) => name === bridge)?.index;
  return index === undefined ? [] : links.filter(({ kind, master }) => kind === "veth" && master === index);
}
