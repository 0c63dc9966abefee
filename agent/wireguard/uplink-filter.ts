import type { Kernel, Link } from "../../kernel/kernel.ts";
import { findFilteredLinks, setRangeFilter } from "../../kernel/range-filter.ts";
import { equalIp } from "../../lib/address.ts";
import type { Cluster, ClusterNode } from "../../overlay/cluster.ts";
import { listTunnelRanges, listUnderlayAddresses } from "../../overlay/encryption/routing.ts";
import { listRanges } from "../../overlay/ranges.ts";

/** The kinds of links that lead to a physical network. A hardware link has no kind. */
const PHYSICAL_KINDS: ReadonlySet<string | undefined> = new Set([
  undefined,
  "bond",
  "team",
  "vlan",
  "macvlan",
  "ipvlan",
]);

/**
 * Keeps off the underlay all unencrypted packets from or to an address of a container or of the tunnel. Returns
 * the names of the links that were changed.
 */
export function filterUplinks(kernel: Kernel, cluster: Cluster, self: ClusterNode): string[] {
  const own = listUnderlayAddresses(self);
  const addresses = kernel.addresses().filter(({ scope }) => scope === "global");
  const isUplink = ({ name, kind, loopback }: Link) =>
    addresses.some(
      ({ dev, address }) =>
        dev === name && !loopback && (PHYSICAL_KINDS.has(kind) || own.some(({ ip }) => equalIp(ip, address.ip))),
    );
  const ranges = [...listRanges(cluster.overlays), ...listTunnelRanges(self)];
  const uplinks = kernel.links().filter(isUplink);
  return uplinks.filter((link) => setRangeFilter(kernel, link, ranges)).map(({ name }) => name);
}

/** Lists the links that have the filter, including former uplinks. */
export function listFilteredUplinks(kernel: Kernel): Link[] {
  return findFilteredLinks(kernel, kernel.links());
}

export function removeUplinkFilter(kernel: Kernel, link: Link): void {
  setRangeFilter(kernel, link, []);
}
