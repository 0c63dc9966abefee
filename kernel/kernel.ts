import type { Ip, Prefix } from "../lib/address.ts";
import type { Steps } from "../lib/scheduling/steps.ts";
import type { Conntrack } from "./conntrack/conntrack.ts";
import type { Ipvs } from "./ipvs/ipvs.ts";
import type { Nftables } from "./nft/nftables.ts";

/** A lowercase, colon-separated MAC address, such as `70:b3:d5:80:00:01`. */
export type Mac = string;

/** Options shared by all link types. */
interface LinkCommon {
  /** 1 to 15 bytes, without `/`, `:` or whitespace. */
  readonly name: string;
  readonly mac?: Mac;
  /** MTU in bytes. The default depends on the link type. */
  readonly mtu?: number;
  /** Initial administrative state. Defaults to down. */
  readonly up?: boolean;
  /** A description of up to 255 bytes, shown by `ip link`. Identifies the link's owner and purpose. */
  readonly alias?: string;
}

export interface BridgeSpec extends LinkCommon {
  readonly kind: "bridge";
  readonly vlanFiltering?: boolean;
}

/**
 * A veth pair. The peer can be created directly in another namespace. Bring the peer up in a separate operation,
 * because doing so at creation fails with ENOTCONN.
 */
export interface VethSpec extends LinkCommon {
  readonly kind: "veth";
  readonly peer: { readonly name: string; readonly mac?: Mac; readonly mtu?: number; readonly netns?: Netns };
}

/** A VXLAN device without a lower device: peers come from its forwarding database. */
export interface VxlanSpec extends LinkCommon {
  readonly kind: "vxlan";
  /** VXLAN network identifier, 0 … 2^24−1. */
  readonly vni: number;
  /** UDP destination port. */
  readonly port: number;
  /** Learns remote addresses from traffic. Disable learning if the forwarding database is fully managed. */
  readonly learning: boolean;
  readonly local?: Ip;
  /** Enables UDP checksums over IPv4. If omitted, the kernel's default applies. */
  readonly udpChecksum?: boolean;
  /** The TTL of the outer packets. Defaults to the route's. */
  readonly ttl?: number;
  /** Never transmits ARP requests or neighbor solicitations (IFLA_VXLAN_PROXY). */
  readonly keepsNeighborsLocal?: boolean;
}

export interface DummySpec extends LinkCommon {
  readonly kind: "dummy";
}

/** A device of the WireGuard module. See kernel/links/wireguard.ts for its configuration. */
export interface WireguardSpec extends LinkCommon {
  readonly kind: "wireguard";
}

export type LinkSpec = BridgeSpec | VethSpec | VxlanSpec | DummySpec | WireguardSpec;

/** A link as the kernel reports it. */
export interface Link {
  readonly index: number;
  readonly name: string;
  /** Link type, such as `bridge`, `veth` or `vxlan`. Undefined for physical and loopback interfaces. */
  readonly kind: string | undefined;
  readonly mac: Mac;
  readonly mtu: number;
  readonly up: boolean;
  readonly loopback: boolean;
  /** True if the operational state is IF_OPER_UP, or unknown because the link type does not report it. */
  readonly running: boolean;
  readonly promiscuous: boolean;
  readonly alias: string | undefined;
  /** Index of the bridge that this link is a port of. */
  readonly master: number | undefined;
  /** Index of the veth peer or lower device, in the namespace that contains that link. */
  readonly peer: number | undefined;
  /** Set if `peer` is in another namespace. Links with the same ID lead to the same namespace. */
  readonly peerNetnsId?: number;
  /** Set for a TUN link whose program exchanges offloaded packets with the kernel (IFF_VNET_HDR). */
  readonly hasTunOffloads?: true;
  readonly vxlan:
    | { readonly vni: number; readonly port: number; readonly learning: boolean; readonly local: Ip | undefined }
    | undefined;
  /**
   * Set for bridges. `active` means that a port is operational (IF_OPER_UP). A new bridge is `running` even without
   * ports. The {@link BridgeOptions} are present only if they are enabled.
   */
  readonly bridge: ({ readonly vlanFiltering: boolean; readonly active: boolean } & BridgeOptions) | undefined;
  readonly bridgePort:
    | { readonly hairpin: boolean; readonly isolated: boolean; readonly forwarding: boolean }
    | undefined;
}

/** Changes to a link. Omitted properties are left unchanged. */
export interface LinkChanges {
  readonly up?: boolean;
  readonly mtu?: number;
  readonly mac?: Mac;
  readonly name?: string;
  readonly alias?: string;
  /** Name of the bridge to join, or null to leave the current bridge. */
  readonly master?: string | null;
  readonly promiscuous?: boolean;
  readonly netns?: Netns;
  /**
   * The arp_notify sysctl. Sends gratuitous ARP (RFC 5227 section 2.3) whenever the link comes up or its MAC address is
   * set, even to the same value.
   */
  readonly arpNotify?: boolean;
  readonly bridge?: BridgeOptions;
}

export interface BridgeOptions {
  /** Passes a bridge's IPv4 and IPv6 frames through the IP firewall, regardless of the sysctls. Needs br_netfilter. */
  readonly callsNetfilter?: boolean;
  /** Learns no MAC addresses from frames for 01:80:c2:00:00:0x (no_linklocal_learn, Linux 5.0). */
  readonly noLinkLocalLearning?: boolean;
}

/** Settings of a bridge port. */
export interface PortChanges {
  /** Allows frames to leave through their ingress port, so that a container can reach its own host port. */
  readonly hairpin?: boolean;
  /** Isolated ports exchange frames only with ports that are not isolated. */
  readonly isolated?: boolean;
  /** The port gets all multicast and broadcast frames and no others, and the bridge learns no addresses from it. */
  readonly carriesOnlyMulticast?: true;
}

export type Scope = "global" | "link" | "host";

/** An address of a link. */
export interface LinkAddress {
  readonly dev: string;
  readonly address: Prefix;
  readonly scope: Scope;
  /** IPv4 broadcast address, if configured. */
  readonly broadcast: Ip | undefined;
  /** IPv6 duplicate address detection is still in progress. */
  readonly tentative: boolean;
  readonly dadFailed: boolean;
}

export interface AddressSpec {
  readonly dev: string;
  readonly address: Prefix;
  /** Defaults to `global`. */
  readonly scope?: Scope;
  /** IPv4 broadcast address. Not set by default. */
  readonly broadcast?: Ip;
  /** Skips IPv6 duplicate address detection, so that the address is usable immediately (IFA_F_NODAD). */
  readonly noDad?: boolean;
}

/** A unicast, local, unreachable or throw route. Its key is the family, destination, table, priority and TOS. */
export interface Route {
  /** `0.0.0.0/0` or `::/0` for the default route. */
  readonly dst: Prefix;
  readonly gateway?: Ip;
  /** Name of the outgoing link; may be left out when the gateway is on a connected network. */
  readonly dev?: string;
  /** Routing table ID. Defaults to 254 (main). */
  readonly table?: number;
  /** Route metric. Defaults to 0 for IPv4 and 1024 for IPv6. */
  readonly priority?: number;
  /**
   * A name or an rtnetlink number. Defaults to `host` for local routes, `link` for routes without a gateway, and
   * `global` otherwise.
   */
  readonly scope?: Scope | number;
  /** Delivers packets locally (RTN_LOCAL), as if `dst` were assigned to `dev`. */
  readonly local?: boolean;
  /** Rejects packets with an ICMP error (RTN_UNREACHABLE). Such a route has no link and no gateway. */
  readonly unreachable?: boolean;
  /** Continues the lookup with the next routing rule (RTN_THROW). Such a route has no link and no gateway. */
  readonly throws?: boolean;
  /** Preferred source address. */
  readonly source?: Ip;
  /** Gateway need not be on a connected network (RTNH_F_ONLINK). */
  readonly onlink?: boolean;
  /** Route MTU in bytes. */
  readonly mtu?: number;
  /**
   * Applies `mtu` to forwarded packets too and disables path MTU discovery (RTAX_LOCK). Listed routes omit this field.
   */
  readonly lockedMtu?: boolean;
  /** Advertised maximum segment size in bytes. */
  readonly advmss?: number;
  /** The route's origin as an RTPROT_* value. Defaults to 3 (boot), as in `ip route`. */
  readonly protocol?: number;
}

/** A policy routing rule that selects `table` for matching packets. */
export interface Rule {
  readonly family: 4 | 6;
  readonly from?: Prefix;
  readonly to?: Prefix;
  /** The name of the input link, which need not exist. */
  readonly incoming?: string;
  /** Matches the packets whose mark has all of these bits. Listed rules omit a mark that has another mask. */
  readonly mark?: number;
  /** Matches one destination port. Kernels before Linux 4.17 ignore this selector. */
  readonly toPort?: { readonly protocol: "tcp" | "udp"; readonly port: number };
  readonly table: number;
  /** If omitted, the kernel inserts the rule ahead of the existing rules. */
  readonly priority?: number;
  /** The rule's origin as an RTPROT_* value. Listed rules omit this field. */
  readonly protocol?: number;
}

/** An ARP/NDP entry: `ip` is at `mac` on `dev`. */
export interface Neighbor {
  readonly dev: string;
  readonly ip: Ip;
  readonly mac: Mac;
  /** Never expires and is never probed (NUD_PERMANENT). */
  readonly permanent: boolean;
}

/** A forwarding entry of a VXLAN device: frames for `mac` go to the tunnel endpoint `remote`. */
export interface FdbEntry {
  readonly dev: string;
  readonly mac: Mac;
  readonly remote: Ip;
}

/**
 * A kernel change expressed as data, so that it can be planned, logged and compared in tests. Each operation is named
 * after the equivalent `ip` or `bridge` command.
 */
export type Operation =
  | { readonly do: "link.add"; readonly link: LinkSpec }
  | { readonly do: "link.set"; readonly dev: string; readonly set: LinkChanges }
  | { readonly do: "link.delete"; readonly dev: string }
  | { readonly do: "port.set"; readonly dev: string; readonly set: PortChanges }
  | {
      readonly do: "vlan.add";
      readonly dev: string;
      readonly vid: number;
      readonly pvid: boolean;
      readonly untagged: boolean;
    }
  | { readonly do: "vlan.delete"; readonly dev: string; readonly vid: number }
  | { readonly do: "address.add"; readonly address: AddressSpec }
  | { readonly do: "address.replace"; readonly address: AddressSpec }
  | { readonly do: "address.delete"; readonly address: AddressSpec }
  | { readonly do: "route.add"; readonly route: Route }
  | { readonly do: "route.append"; readonly route: Route }
  | { readonly do: "route.replace"; readonly route: Route }
  | { readonly do: "route.delete"; readonly route: Route }
  | { readonly do: "rule.add"; readonly rule: Rule }
  | { readonly do: "rule.delete"; readonly rule: Rule }
  | { readonly do: "neighbor.add"; readonly neighbor: Neighbor }
  | { readonly do: "neighbor.replace"; readonly neighbor: Neighbor }
  | { readonly do: "neighbor.delete"; readonly neighbor: Pick<Neighbor, "dev" | "ip"> }
  | { readonly do: "fdb.add"; readonly entry: FdbEntry }
  | { readonly do: "fdb.append"; readonly entry: FdbEntry }
  | { readonly do: "fdb.replace"; readonly entry: FdbEntry }
  | { readonly do: "fdb.delete"; readonly entry: FdbEntry };

/** An open network namespace handle. Handles to the same namespace have the same `id`. */
export interface Netns extends Disposable {
  /** The path that was opened, for use in messages. */
  readonly path: string;
  /** The namespace's device and inode numbers. */
  readonly id: string;
  close(): void;
}

/** Tracks changes from the moment it is opened. */
export interface Watch {
  /** Returns true if anything changed since the last call. */
  changed(): boolean;
  close(): void;
}

/**
 * Access to one network namespace, implemented by `kernel/linux.ts` and, in memory, by `test/fake-kernel/kernel.ts`.
 * Methods are synchronous because requests take microseconds and because a thread must return to its own namespace
 * before it yields to the event loop. Failures are NetErrors with the errno name and the kernel's message.
 */
export interface Kernel extends Disposable {
  /**
   * Applies operations in order, in batches where possible, and continues after failures. Returns one entry per
   * operation: an error, or undefined on success. An operation may refer to a link created earlier in the same call.
   */
  attempt(operations: readonly Operation[]): (Error | undefined)[];
  /** Like {@link attempt}, but throws the first error after trying all operations. */
  apply(operations: readonly Operation[]): void;

  links(): Link[];
  /** Returns undefined if the link does not exist. */
  link(name: string): Link | undefined;
  linkAt(index: number): Link | undefined;
  /** Lists the addresses of `dev`, or of all links. */
  addresses(dev?: string): LinkAddress[];
  /**
   * Lists the unicast routes in a table (default 254, main). With `local`, lists local routes instead, excluding the
   * routes that the kernel creates for interface addresses. With `unreachable` or `throws`, lists that type instead.
   */
  routes(filter?: RouteFilter): Route[];
  rules(family: 4 | 6): Rule[];
  /** Lists a link's neighbor entries. */
  neighbors(dev: string): Neighbor[];
  /** Lists a VXLAN link's forwarding entries that have a remote endpoint. */
  fdb(dev: string): FdbEntry[];
  readonly inSteps: StepwiseReader;
  /** Lists the VLANs of a bridge or bridge port. */
  vlans(dev: string): { readonly vid: number; readonly pvid: boolean; readonly untagged: boolean }[];

  /** Reads a network sysctl by path, such as `net/ipv4/ip_forward`. Returns undefined if it does not exist. */
  sysctl(path: string): string | undefined;
  /** Sets a sysctl under `net/`, unless it already has the value. */
  setSysctl(path: string, value: string): void;

  readonly nftables: Nftables;
  readonly conntrack: Conntrack;
  readonly ipvs: Ipvs;

  /** Returns a Kernel for another namespace. The caller must close both the result and `netns`. */
  within(netns: Netns): Kernel;
  /** Opens a namespace handle. Returns undefined if the path is missing or is not a network namespace. */
  openNetns(path: string): Netns | undefined;
  /** Opens a handle to this Kernel's namespace. */
  netns(): Netns;
  /** Creates a namespace and keeps it alive by a bind mount at `path`, which must not exist. */
  createNetns(path: string): void;
  /** Undoes {@link createNetns}. Returns false if `path` does not exist. */
  deleteNetns(path: string): boolean;
  /** Runs the synchronous `action` inside this Kernel's namespace, to create sockets or child processes there. */
  enter<T>(action: () => T): T;

  /** Watches the link `dev` and all host routes (/32 and /128) in the main table. May report false positives. */
  watchHostRoutes(dev: string): Watch;
  /**
   * Returns true if links, addresses, routes, rules or tunnel neighbors changed since the last call. The first call
   * always returns true.
   */
  changed(): boolean;
  /**
   * Returns a number that increases after every change that {@link changed} reports, and after a change of a link's
   * forwarding or rp_filter sysctl. It can also increase without a change. See `memoUntilChange`.
   */
  revision(): number;
  /**
   * Counts the changes that the kernel has announced. Unlike {@link revision}, the counts stay the same while nothing
   * happens. `routes` covers routes and tunnel neighbors, except the routes that every new link gets.
   */
  notifications(): { readonly all: number; readonly routes: number };
  close(): void;
}

export interface RouteFilter {
  readonly table?: number;
  readonly family?: 4 | 6;
  readonly dev?: string;
  readonly local?: boolean;
  readonly unreachable?: boolean;
  readonly throws?: boolean;
  /** Omits the routes of one protocol, without the cost of decoding them. */
  readonly exceptProtocol?: number;
}

/** Reads the lists that grow with the cluster without blocking. The kernel can be used between the steps. */
export interface StepwiseReader {
  routes(filter: RouteFilter): Steps<Route[]>;
  neighbors(dev: string): Steps<Neighbor[]>;
  fdb(dev: string): Steps<FdbEntry[]>;
}

/** A kernel, or a listing of its links. */
export interface LinkLookup {
  link(name: string): Pick<Link, "alias"> | undefined;
}
