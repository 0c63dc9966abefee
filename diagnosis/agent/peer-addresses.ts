import type { Cluster } from "../../cluster/networks/cluster.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { equalIp, formatPrefix } from "../../lib/address.ts";
import type { LocalPeerAddress } from "../observations.ts";

/** Finds the nodes whose underlay address is assigned to this host, so that packets for them never leave the host. */
export function findLocalPeerAddresses(
  kernel: Kernel,
  { nodes }: Cluster,
  self: string,
  nameOf: (node: string) => string,
): LocalPeerAddress[] {
  const own = nodes.find(({ name }) => name === self);
  if (own === undefined) return [];
  // A reinstalled host has the address of its previous node ID.
  const others = kernel.addresses().filter(({ address }) => !equalIp(address.ip, own.address));
  const byValue = new Map(others.map((each) => [each.address.ip.value, each]));
  return nodes.flatMap(({ name, address }) => {
    const local = byValue.get(address.value);
    if (local?.address.ip.family !== address.family) return [];
    return { node: name, name: nameOf(name), prefix: formatPrefix(local.address), dev: local.dev };
  });
}
