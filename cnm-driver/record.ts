/** A network's pool for one address family. */
export interface RecordedPool {
  /** The pool's subnet, such as `9.0.1.128/25`. */
  readonly pool: string;
  readonly gateway: string;
  /** Addresses reserved with `--aux-address`. */
  readonly aux: readonly string[];
}

/** A stored Docker network. Docker sends the configuration only at creation, so the driver must persist it. */
export interface NetworkRecord {
  /** Docker's id, 64 hexadecimal digits. */
  readonly id: string;
  readonly overlay: string;
  /** Marks a host-local network with addresses from Docker's IPAM. `overlay` is then a synthetic name. */
  readonly isLocal?: true;
  /** Marks a network with Docker's `null` IPAM driver. The network driver allocates its addresses. */
  readonly isBound?: true;
  /** Marks a flat network, whose bridge answers ARP requests for the containers of other nodes. */
  readonly isFlat?: true;
  /** Marks a bound network of a project. Containers get the prefix length of the whole range, as on a flat network. */
  readonly isOneSubnet?: true;
  /** Docker attaches its gateway link to the network's containers with ports, to report the ports. */
  readonly reportsPorts?: true;
  readonly bridge: string;
  /** Defaults to the overlay's MTU. */
  readonly mtu?: number;
  /** `--internal`: containers reach only their overlay, the DNS addresses and virtual IPs. */
  readonly internal: boolean;
  /** Blocks traffic between the network's containers on this node. */
  readonly isolated: boolean;
  readonly masquerade: boolean;
  /** Name prefix for container interfaces. Defaults to `eth`. */
  readonly ifacePrefix?: string;
  /** Default host address for published ports. */
  readonly hostBinding?: string;
  /** The network's options select all host addresses, whatever the engine's default is. */
  readonly bindsAll?: true;
  /** The network does not use the dcos IPAM driver, so the network driver writes and releases the leases. */
  readonly foreignIpam: boolean;
  readonly pools: readonly RecordedPool[];
  /** Unix time in milliseconds. */
  readonly createdAt: number;
}

/** A host port allocated to an endpoint. */
export interface RecordedPort {
  readonly protocol: "tcp" | "udp" | "sctp";
  readonly hostPort: number;
  readonly containerPort: number;
  /** The host address to bind. If undefined, the port is published on all addresses of the host. */
  readonly hostIp?: string;
}

/** The state of an endpoint that left the container's gateway to Docker. */
export interface GatewayRecord {
  /** The host ports that Docker has bound for the container. */
  readonly ports: readonly RecordedPort[];
  /** Set until Docker has reported the host ports that it chooses itself. */
  readonly hasUnknownPorts?: true;
  /** The host address for those ports, if Docker reports them on all addresses. */
  readonly binding?: string;
  /**
   * The address to which Docker sends the host ports, or null if another network keeps them. Only the endpoint that
   * carries the container's ports has this field, once Docker has configured the container.
   */
  readonly link?: string | null;
  /** The endpoint's position in Docker's order of the container's networks, if the container has several. */
  readonly rank?: number;
}

/** A line that the driver has corrected in a container's /etc/hosts. */
export interface HostsEntry {
  /** The container's ID. */
  readonly container: string;
  readonly line: string;
}

/** A stored endpoint: one running container on one network. */
export interface EndpointRecord {
  /** Docker's ID (64 hex digits), which changes each time the container starts. */
  readonly id: string;
  readonly network: string;
  /** Addresses such as `9.0.1.130/25`, at most one of each family. */
  readonly addresses: readonly string[];
  readonly mac: string;
  /** True between Docker's Join and Leave calls. */
  readonly joined: boolean;
  /** The path of the container's network namespace. Set only while the endpoint is joined. */
  readonly sandbox?: string;
  /** The destinations that the container routes through this endpoint, apart from the default route. */
  readonly routes?: readonly string[];
  readonly ports: readonly RecordedPort[];
  /** Set only while the endpoint is joined. */
  readonly gateway?: GatewayRecord;
  /** Set only while the endpoint is joined. */
  readonly hostsEntries?: readonly HostsEntry[];
  /** Unix time in milliseconds. */
  readonly createdAt: number;
}
