import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { ClusterNetwork } from "../../inventory/container.ts";
import { contains, formatIp, formatPrefix, networkPrefix, type Prefix, parseIp } from "../../lib/address.ts";
import type { OverlayLayout } from "../record-waits.ts";

/** `singleHost` has an entry for each container on a single-host network. The host's addresses reveal its subnet. */
export function buildLayout(
  cluster: AppliedOverlay["cluster"] | undefined,
  self: string,
  addresses: AppliedOverlay["addresses"],
  singleHost: readonly ClusterNetwork[],
): OverlayLayout {
  const { overlays = [], nodes = [] } = cluster ?? {};
  const ranges = overlays.flatMap(({ name, v4, v6 }) =>
    [v4, v6].flatMap((range) => (range === undefined ? [] : { overlay: name, subnet: range.subnet })),
  );
  const own = nodes.find(({ name }) => name === self)?.subnets ?? [];
  const overlaySubnets = [...own].flatMap(([overlay, { v4, v6 }]) =>
    [v4, v6].flatMap((subnet) => (subnet === undefined ? [] : { overlay, subnet })),
  );
  // The longest prefix counts, because the LAN's subnet can enclose a bridge's subnet.
  const prefixes = addresses.map(({ address }) => networkPrefix(address)).sort((a, b) => b.length - a.length);
  const bridges = new Map<Prefix, string>();
  for (const { overlay, addresses: members } of singleHost)
    for (const ip of members.map(parseIp)) {
      const subnet = prefixes.find((prefix) => contains(prefix, ip));
      if (subnet !== undefined) bridges.set(subnet, overlay);
    }
  const bridgeSubnets = [...bridges].map(([subnet, overlay]) => ({ overlay, subnet }));
  const served = [...ranges, ...bridgeSubnets];
  const gateways = addresses.filter(({ address }) => served.some(({ subnet }) => contains(subnet, address.ip)));
  return {
    ranges: ranges.map((each) => ({ ...each, subnet: formatPrefix(each.subnet) })),
    subnets: [...overlaySubnets, ...bridgeSubnets].map((each) => ({ ...each, subnet: formatPrefix(each.subnet) })),
    gateways: gateways.map(({ address }) => formatIp(address.ip)),
    hasPeers: nodes.length > 1,
  };
}
