// The position of every nftables base chain of dcos-net. On each hook, lower priorities run first. The kernel runs all
// NAT chains at its own two NAT priorities and only for a connection's first packet, so their numbers order them only
// among each other. The first NAT chain that translates a connection ends the search.

export type HookName = "ingress" | "prerouting" | "input" | "forward" | "output" | "postrouting";

declare const REGISTERED: unique symbol;

/** The position of a base chain. Only this file can create one. */
export interface Hook {
  readonly [REGISTERED]: true;
  /** The table that has the chain, with its family if that is `bridge`. */
  readonly table: string;
  readonly type: "filter" | "nat" | "route";
  readonly name: HookName;
  readonly priority: number;
  /** Set for the ingress hook. */
  readonly device?: string;
  /** The chain's policy belongs to another program, so a declaration must not reset it. */
  readonly keepsPolicy?: boolean;
}

function at<Name extends HookName>(
  table: string,
  type: Hook["type"],
  priority: number,
  ...names: Name[]
): Readonly<Record<Name, Hook>> {
  const hooks: Partial<Record<Name, Omit<Hook, typeof REGISTERED>>> = {};
  for (const name of names) hooks[name] = { table, type, name, priority };
  return hooks as Record<Name, Hook>;
}

/** The host's base chains. `make docs` draws them in README.md. */
export const HOOKS = {
  // Before conntrack (-200).

  /** Drops forged frames before br_netfilter (0) passes them to the IP hooks. */
  addressBinding: at("bridge dcos_bind", "filter", -300, "prerouting"),
  /** Drops forged frames before the bridge learns their source. */
  macSpoofing: at("bridge dcos_macspoof", "filter", -300, "prerouting"),
  /** Exempts packets from conntrack. `dcos_dns` has these chains only while `dcos_tunnel` does not run its rules. */
  untracked: at("dcos_tunnel or dcos_dns", "filter", -300, "prerouting", "output"),
  /** Sees a loopback destination before NAT restores one in a legitimate reply. */
  loopbackGuard: at("dcos_host_ports", "filter", -300, "prerouting"),
  /** Drops plaintext before it creates a conntrack entry. */
  inboundPlaintext: at("dcos_encryption", "filter", -300, "prerouting"),

  // Between conntrack and destination NAT (-100).

  /** Needs the connection's state, and the host's address in a connection to a published port. */
  lanFilter: at("dcos_overlay", "filter", -150, "prerouting"),
  /** Needs the connection's state, and precedes Docker's translation. */
  gatewayHoldInbound: at("dcos_docker_hold", "filter", -150, "prerouting"),

  // Destination NAT.

  /** Precedes host ports, so that they cannot capture the traffic of a virtual IP. */
  virtualIps: at("dcos_l4lb or dcos_l4lb_ipvs", "nat", -110, "prerouting", "output"),
  /** Follows virtual IPs, and keeps host ports from matching the containers of internal networks. */
  internalNetworks: at("dcos_overlay", "nat", -105, "prerouting"),
  /** Precedes Docker's translation (-100) of the same ports. */
  dockerPorts: at("dcos_docker_ports", "nat", -101, "prerouting", "output"),
  /** Has the standard priority, like the reference plugin's rules. */
  hostPorts: at("dcos_host_ports", "nat", -100, "prerouting", "output"),

  // Between destination NAT and routing.

  /** Sees the backend of a virtual IP before the kernel routes the packet. */
  forwardedBackends: at("dcos_overlay", "filter", -90, "prerouting"),
  /** Also follows IPVS (-99). In a route chain, a changed mark makes the kernel route the packet again. */
  hostBackends: at("dcos_overlay", "route", -90, "output"),

  // Filters. They precede the host's firewall (0), which cannot override a drop anyway.

  /** Precedes all filters, so that dropped attempts are counted. */
  counters: at("dcos_traffic", "filter", -20, "forward", "output"),
  /** Precedes br_netfilter (-1), for the same reason. */
  bridgeCounters: at("bridge dcos_traffic", "filter", -20, "forward"),
  /** Refuses a virtual IP without backends before isolation or a policy reports a denial. */
  virtualIpRefusal: at("dcos_l4lb", "filter", -10, "forward", "output"),
  /** Follows destination NAT, which can turn another packet into one for the tunnel. */
  strictTunnel: at("dcos_tunnel", "filter", -10, "input", "forward"),
  /** Checks multicast copies where `strictTunnel` checks the tunnel's packets. */
  multicastReceiver: at("dcos_multicast", "filter", -10, "input"),
  /** Needs the destination after NAT, because a published port can have the same number. */
  mesosDns: at("dcos_mesos_dns", "filter", -6, "input"),
  /** Precedes policies, whose audit removes the mark. */
  requestMarks: at("dcos_egress", "filter", -6, "forward"),
  /** Runs between destination and source NAT, where a packet has the real client and server. */
  isolation: at("dcos_overlay", "filter", -5, "input", "forward", "output"),
  /** Follows isolation, so that only the packets that a network admits count as denials. */
  policy: at("dcos_policy", "filter", -4, "input", "forward", "output"),
  /** Follows isolation and policies, which explain their refusals to the client. */
  transit: at("dcos_transit", "filter", -3, "forward"),
  /** Follows br_netfilter's forward hook, so that the limit counts only the frames that policies admit. */
  multicastSender: at("bridge dcos_multicast", "filter", 0, "postrouting"),
  /** Sees the output link, and precedes Docker's masquerading. */
  gatewayHoldOutbound: at("dcos_docker_hold", "filter", 0, "postrouting"),
  /** Drops plaintext before source NAT (100) hides the container's address. */
  outboundPlaintext: at("dcos_encryption", "filter", 90, "postrouting"),

  // Source NAT.

  /** Precedes all masquerading, so that the server's node sees the real client. */
  policyKeepSource: at("dcos_policy", "nat", 85, "postrouting"),
  /** Precedes the rules of networks, because a backend's reply must return through this node. */
  virtualIpSource: at("dcos_l4lb or dcos_l4lb_ipvs", "nat", 90, "postrouting"),
  /** Makes the node the UDP client of a local backend, before any other program translates the source. */
  localBackend: at("dcos_l4lb", "nat", 90, "input"),
  /** Follows virtual IPs, and precedes host ports. */
  closedNetworks: at("dcos_overlay", "nat", 95, "postrouting"),
  /** Follows virtual IPs, and precedes host ports and the containers' own masquerading. */
  egress: at("dcos_egress", "nat", 95, "postrouting"),
  /** Follows `egress`, so that overlay containers keep their address. */
  tunneledClients: at("dcos_overlay", "nat", 96, "postrouting"),
  /** Precedes the masquerading of containers, which exempts their own subnet. */
  hairpin: at("dcos_host_ports", "nat", 99, "postrouting"),
  /** Precedes Docker's masquerading (100). */
  dockerProxy: at("dcos_docker_ports", "nat", 99, "postrouting"),
  /** Has the standard priority, like the reference plugin's rules. */
  masquerade: at("dcos_masquerade", "nat", 100, "postrouting"),
  /** Follows IPVS (99), which selects the local backend. */
  ipvsLocalBackend: at("dcos_l4lb_ipvs", "nat", 100, "input"),
  /** An empty chain on any hook keeps NAT enabled on all hooks. This hook sees the fewest connections. */
  natAnchor: at("dcos_nat_anchor", "nat", 100, "input"),
  /** Replaces `inputCounters` if only first packets count, because a NAT chain costs the others nothing. */
  firstInputCounters: at("dcos_traffic", "nat", 150, "input"),

  // After IPVS (99) and source NAT (100).

  /** Refuses the packets to virtual IPs that IPVS has not consumed. */
  ipvsRefusal: at("dcos_l4lb_ipvs", "filter", 110, "input"),
  /** Sees whether this node has masqueraded the client. */
  policyMasqueraded: at("dcos_policy", "filter", 110, "postrouting"),
  /** Follows IPVS and `ipvsRefusal`, which consume their packets first. */
  internalInput: at("dcos_overlay", "filter", 115, "input"),
  /** Follows IPVS, which takes the packets for its virtual IPs to the output hook. */
  policyInput: at("dcos_policy", "filter", 115, "input"),
  /** Follows IPVS, whose packets are counted on the output hook once they have a backend. */
  inputCounters: at("dcos_traffic", "filter", 150, "input"),
} as const;

/** The base chains outside the host's own tables. */
export const OTHER_HOOKS = {
  /** In a container, rewrites ports before conntrack, and therefore before Docker's NAT rules. */
  portRedirect: at("dcos_names_…", "filter", -300, "output").output,
  /** iptables accepts its FORWARD chain only at this priority. */
  iptablesForward: { ...at("filter", "filter", 0, "forward").forward, keepsPolicy: true },
  /** Is the only chain in a namespace of `preflight`. */
  preflight: at("bridge pf_mac", "filter", 0, "prerouting").prerouting,
  /** Is the only chain on a lab's NAT router. */
  labRouter: at("router", "nat", 100, "postrouting").postrouting,
} as const;
