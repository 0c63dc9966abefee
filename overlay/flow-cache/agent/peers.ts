import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { addressBits, formatIp, hostPrefix, type Ip, networkPrefix, type Prefix } from "../../../lib/address.ts";

/** Returns a function that maps an address behind the tunnel to the underlay address of its node. */
export function indexPeers({ nodes, staticNodes }: Cluster): (address: Ip) => Ip | undefined {
  const owners = new Map<string, Ip>();
  const lengths = new Set<number>();
  const byName = new Map(nodes.map(({ name, address }) => [name, address]));
  for (const { address, vtep, subnets } of nodes) {
    // Containers reach a node's published ports through the tunnel too.
    const own = [{ ip: address }, vtep.ip, vtep.ip6 ?? []].flat().map(({ ip }) => hostPrefix(ip));
    for (const prefix of [...own, ...[...subnets.values()].flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat())]) {
      owners.set(prefixKey(prefix), address);
      lengths.add(prefix.length);
    }
  }
  return (ip) => {
    const staticNode = staticNodes?.get(formatIp(ip));
    if (staticNode !== undefined) return byName.get(staticNode);
    for (const length of lengths) {
      const owner = length <= addressBits(ip.family) ? owners.get(prefixKey({ ip, length })) : undefined;
      if (owner !== undefined) return owner;
    }
    return undefined;
  };
}

function prefixKey(prefix: Prefix): string {
  return `${prefix.ip.family} ${networkPrefix(prefix).ip.value} ${prefix.length}`;
}
