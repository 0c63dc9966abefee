import type { Ip, Prefix } from "../../lib/address.ts";

/** An overlay network, divided into one subnet per node. Has at least one address family. */
export interface Overlay {
  /** Also the CNI network name and the Docker network name. */
  readonly name: string;
  readonly v4: OverlayRange | undefined;
  readonly v6: OverlayRange | undefined;
  /** Restricts container traffic to this overlay, the DNS addresses and DNAT flows. */
  readonly isolated: boolean;
  /** Blocks direct traffic between this overlay's containers and those of other overlays. Never set with `isolated`. */
  readonly closed?: boolean;
  /** Also blocks external addresses and published ports. Set only together with `closed`. */
  readonly internal?: boolean;
  /** The Compose project that creates the Docker network on each host. Set only together with `closed`. */
  readonly project?: string;
  /** Makes the network flat: all nodes have this gateway and the whole IPv4 range on their bridge. See flat.ts. */
  readonly gateway?: string;
  /** The part of a flat network's range from which the nodes get their subnets. Defaults to the whole range. */
  readonly dynamic?: string;
  /** The sorted addresses of a flat network that a container on any node can request. Never empty. */
  readonly static?: string[];
  /** If false, existing subnets and containers keep working, but no new subnets or containers are added. */
  readonly enabled: boolean;
}

/** An overlay's IPv4 or IPv6 address range. */
export interface OverlayRange {
  readonly subnet: Prefix;
  /** Prefix length of each node's subnet. */
  readonly nodeLength: number;
}

/** A node's subnets in one overlay. */
export interface NodeSubnets {
  readonly v4: Prefix | undefined;
  readonly v6: Prefix | undefined;
}

/** The tunnel endpoint of a node: addresses with the prefix length of their pool. */
export interface Vtep {
  readonly ip: Prefix;
  readonly ip6: Prefix | undefined;
  readonly mac: string;
}

export interface ClusterNode {
  readonly name: string;
  /** The underlay destination for tunnel packets. IPv4, unless the underlay is IPv6-only. */
  readonly address: Ip;
  /** An additional IPv6 address. */
  readonly address6: Ip | undefined;
  /** Further addresses of the host, which containers reach through the tunnel. Absent without encryption. */
  readonly otherAddresses?: readonly Ip[];
  readonly vtep: Vtep;
  /** By overlay name. */
  readonly subnets: ReadonlyMap<string, NodeSubnets>;
  /** Path MTU to this node in bytes, if lower than the link MTU. */
  readonly pathMtu: number | undefined;
  /** Set if the node has left. Its subnets stay reserved, but its underlay addresses belong to an external host. */
  readonly hasLeft?: true;
}

/** The cluster data needed to configure the overlay, from the nodes file or from facts. */
export interface Cluster {
  /** VXLAN network identifier; the device is `vtep<vni>`. */
  readonly vni: number;
  /** UDP port of the tunnel. */
  readonly port: number;
  /** MTU of bridges and containers in bytes. If undefined, it is derived from the link MTU and the path MTU. */
  readonly overlayMtu: number | undefined;
  /** MTU of the tunnel device in bytes. Defaults to the overlay MTU. */
  readonly vtepMtu: number | undefined;
  /** All enabled overlays, plus any disabled overlay in which a node still has a subnet. */
  readonly overlays: readonly Overlay[];
  readonly nodes: readonly ClusterNode[];
  /** Set if a leader allocates the subnets. A nodes file can choose any subnet. */
  readonly isAllocatedInOrder?: true;
  /** The name of the node that has each static address in use. Absent if no overlay has static addresses. */
  readonly staticNodes?: ReadonlyMap<string, string>;
}

/** Returns the VXLAN device name, such as `vtep1024`, as in DC/OS. */
export function vtepName(vni: number): string {
  return `vtep${vni}`;
}

/** Returns true if the overlay has no CNI bridge. */
export function isDockerOnly({ project, gateway }: Overlay): boolean {
  return project !== undefined || gateway !== undefined;
}
