import { findPeerNamespaces, listAllNetns } from "../../../agent/host/peer-namespaces.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import type { Snapshot } from "../../../facts/view.ts";
import type { Kernel, Link } from "../../../kernel/kernel.ts";
import { memoUntilChange } from "../../../lib/collections/memo.ts";
import type { DividedNetwork } from "../networks.ts";
import { readJoinedGroups } from "./groups.ts";
import type { Listeners } from "./rules.ts";

/** Returns a function that selects the divided networks on which local containers have joined a group. */
export function createListenerFinder(
  kernel: Kernel,
): (divided: readonly DividedNetwork[], snapshot: Snapshot) => Listeners[] {
  // The search reads all processes, so it runs only after the links have changed.
  const locate = memoUntilChange(kernel, (...networks: string[]) => {
    const links = kernel.links();
    const ports = networks.map((network) => listContainerPorts(links, bridgeName("d", network)));
    const namespaces = findPeerNamespaces(kernel, ports.flat(), listAllNetns());
    return { ports, namespaces };
  });
  return (divided, { inventory, nodes }) => {
    if (divided.length === 0) return [];
    const { ports, namespaces } = locate(...divided.map(({ name }) => name));
    return divided.flatMap((network, index) => {
      const joined = (ports[index] ?? []).flatMap((port) => {
        const netns = namespaces.get(port.name);
        const { addresses = [], groups = [] } = (netns && readJoinedGroups(kernel, port, netns)) || {};
        const [container] = addresses.flatMap((address) => inventory.at(address)?.instance ?? []);
        return container === undefined || groups.length === 0 ? [] : { container, groups };
      });
      if (joined.length === 0) return [];
      const nameOf = (id: string): string => nodes.get(id)?.fact.body.name ?? id;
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
