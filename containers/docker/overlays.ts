import type { LocalNetwork } from "../../cluster/networks/applied.ts";
import type { Cluster, Overlay } from "../../cluster/networks/cluster.ts";
import { listStaticAddresses } from "../../cluster/networks/flat.ts";
import { bridgeName, overlayRange } from "../../cluster/networks/subnet.ts";
import type { DockerOverlay, DockerPool } from "../../cnm-driver/overlay.ts";
import { firstAddress, halves, offsetIp, type Prefix, parseIp } from "../../lib/address.ts";

/**
 * Returns the Docker address pools of node `self`. Docker gets the upper half of each subnet and CNI the lower half.
 * `networks` describes the overlays as applied on this node, without any unsupported address family.
 */
export function buildDockerOverlays(
  cluster: Cluster,
  self: string,
  networks: readonly LocalNetwork[],
): DockerOverlay[] {
  const node = cluster.nodes.find(({ name }) => name === self);
  return cluster.overlays.flatMap((overlay) => {
    const network = networks.find(({ name }) => name === overlay.name);
    const subnets = node?.subnets.get(overlay.name);
    if (network === undefined || subnets === undefined) return [];
    const families = new Set(network.ranges.map(({ subnet }) => subnet.ip.family));
    const pools = [subnets.v4, subnets.v6].flatMap((subnet) =>
      subnet !== undefined && families.has(subnet.ip.family) ? buildDockerPool(overlay, subnet) : [],
    );
    if (pools.length === 0) return [];
    const { name, mtu, overlayRanges, guard } = network;
    const { closed, internal, project } = overlay;
    const access = {
      ...(closed === true && { closed }),
      ...(internal === true && { internal }),
      ...(project !== undefined && { project }),
      ...(guard && { guard }),
    };
    return [{ name, bridge: bridgeName("d", name), cniBridge: network.bridge, mtu, pools, overlayRanges, ...access }];
  });
}

function buildDockerPool(overlay: Overlay, subnet: Prefix): DockerPool[] {
  if (overlay.gateway !== undefined && overlay.v4 !== undefined) {
    const flat = { block: subnet, staticAddresses: listStaticAddresses(overlay) };
    return [{ pool: overlay.v4.subnet, gateway: parseIp(overlay.gateway), range: overlay.v4.subnet, flat }];
  }
  const [, pool] = halves(subnet);
  const gateway = offsetIp(firstAddress(pool), 1);
  const range = overlayRange(overlay, subnet.ip.family)?.subnet;
  return gateway === undefined || range === undefined ? [] : [{ pool, gateway, range }];
}
