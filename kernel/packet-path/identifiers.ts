// The numbers by which dcos-net orders and recognizes its kernel objects, except the nftables hooks in hooks.ts. A
// release finds the objects of an earlier one by these numbers, so never change or reuse one.

// Routing tables.

/** Holds the routes from containers to other nodes' underlay addresses. DC/OS uses the same number. */
export const AGENT_TABLE = 42;
/** The kernel's main table. */
export const MAIN_TABLE = 254;
/** The kernel's table of local and broadcast addresses. */
export const LOCAL_TABLE = 255;
/** Holds the routes that bypass the tunnel. */
export const DIRECT_TABLE = 4171;
/** In a Docker container, holds the route of the connections that started on the gateway link. */
export const DRAIN_TABLE = 32_170;
/** In a Docker container, holds the routes of the network that has lost the default route. */
export const RIVAL_TABLE = 32_171;
/** Makes every address local, for the ports that IPVS serves. */
export const IPVS_PORT_TABLE = 62_172;
/** Discards the packets to virtual IPs that no data plane has translated. */
export const FENCE_TABLE = 62_173;
/** In a container on several networks, an interface's table has this number plus the interface's index. */
export const FIRST_INTERFACE_TABLE = 171_000_000;

/** The priorities of the host's routing rules. Lower numbers come first. */
export const RULE_PRIORITIES = {
  /** The kernel's rule for the local table. */
  local: 0,
  /** Directly follows the local table, so that no other rule takes a service's packets. */
  ipvsPorts: 172,
  /** Follows the rules of the `ipvs` data plane, whose packets must not be discarded. */
  fence: 173,
  /** Precedes the overlay's rules, because direct routes override the tunnel. */
  direct: 32_041,
  /** Precedes the main table, and distinguishes the agent's rules from those of the DC/OS daemon. */
  overlay: 32_042,
  /** Selects the same table as `overlay`, for the packets with the mark `tunnel`. */
  tunnel: 32_043,
  /** The kernel's rule for the main table. */
  main: 32_766,
} as const;

/** The priorities of the routing rules in containers. Each rule selects one source address before the main table. */
export const CONTAINER_RULE_PRIORITIES = {
  /** Comes first, so that the connections on the gateway link stay there while the link drains. */
  gatewayDrain: 32_170,
  /** Keeps the connections of a network that has lost the default route. */
  gatewayRival: 32_171,
  /** Shares its priority with `gatewayRival`. Each owner recognizes its rules by their table. */
  interfaces: 32_171,
} as const;

/** Packet marks. dcos-net sets no conntrack mark. */
export const MARKS = {
  /** Routes a virtual IP's connection to another node's own address through the tunnel. */
  tunnel: 0x20_0000,
  /** Show the flow cache a client's packet within the overlays, before and after the server's first answer. */
  firstRequest: 0x40_0000,
  laterRequest: 0x80_0000,
  anyRequest: 0xc0_0000,
  /** Lets relayed queries pass the DNS redirect. It exists only in a container, so it takes the whole mark. */
  dnsRelay: 0xdc05_0035,
} as const;

/** Bit numbers in the conntrack label. Other programs allocate from bit 0. */
export const CONNTRACK_LABELS = {
  /** The traffic counters have counted the connection's first reply. */
  answered: 120,
  /** The connection leads from outside the cluster to a published port. */
  visitor: 121,
} as const;

/** The priorities of tc filters. Lower numbers come first. */
export const TC_PRIORITIES = {
  /** Runs early, so that no filter with a default priority redirects plaintext first. */
  rangeFilter: 42,
  /** Is the only filter on a multicast port. */
  multicast: 43,
  /** Runs last, so that the filters of other programs see every packet first. */
  flowCache: 0xffff,
} as const;

/** The first tc filter handle of each owner. The upper half of a handle identifies the owner. */
export const TC_HANDLES = { rangeFilter: 0xdc05_0000, flowCache: 0xdc06_0000, multicast: 0xdc07_0000 } as const;

/** tcx has no priorities. These positions give the same order as {@link TC_PRIORITIES}. */
export const TCX_POSITIONS = { rangeFilter: "first", flowCache: "last" } as const;
