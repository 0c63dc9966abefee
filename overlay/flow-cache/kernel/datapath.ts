import type { Mac } from "../../../kernel/kernel.ts";
import type { Ip, Prefix } from "../../../lib/address.ts";
import type { EdgeCounts } from "../../../lib/net/edge.ts";
import type { FlowCacheTraffic } from "../report.ts";
import type { Symbols } from "./shortcut/symbols.ts";

/** Maximum number of cached connections of each address family. */
export const MAX_CONNECTIONS = 16_384;
export const MAX_PEERS = 16_384;
/** The time for which the programs trust one verdict of the kernel. */
export const LEASE_MS = 1000;

export interface Tuple {
  /** IP protocol number: 6 (TCP) or 17 (UDP). */
  readonly protocol: number;
  readonly source: Ip;
  readonly destination: Ip;
  readonly sourcePort: number;
  readonly destinationPort: number;
}

/** The two tuples of a conntrack entry. A packet that arrives with one tuple must leave with the other one inverted. */
export interface Connection {
  readonly original: Tuple;
  readonly reply: Tuple;
}

/**
 * - `closing`: a SYN, FIN or RST went through the kernel, so conntrack has seen it.
 * - `reset`: the cache forwarded an RST, so conntrack has not seen it.
 * - `translation`: the kernel sent a packet with an unexpected tuple, so the conntrack entry has been replaced.
 */
export type EndReason = "closing" | "reset" | "translation";

export type FlowEvent =
  /**
   * A forwarded flow has sent about 64 packets within 8 seconds into the VXLAN link with index `tunnel`. `tuple` is the
   * tuple after NAT. `from` is the index of the link from which the host routed the packet, usually a bridge. A flow
   * that stays uncached is reported at most once per second.
   */
  | { readonly kind: "candidate"; readonly tuple: Tuple; readonly tunnel: number; readonly from: number }
  /** One direction of a connection has ended and takes the kernel's path from now on. */
  | { readonly kind: "ended"; readonly id: number; readonly reason: EndReason };

/** One direction of a cached connection. */
export interface FlowEntry {
  readonly id: number;
  readonly isReply: boolean;
  /** Packets that bypassed netfilter since the insertion. As in nftables counters, a GSO packet counts once. */
  readonly packets: number;
  /** The IP length of those packets. */
  readonly bytes: number;
  readonly isLeased: boolean;
  readonly ended: EndReason | undefined;
}

/** `tunnel` is a VXLAN link of ours, `container` the host's end of a veth pair, and `uplink` an Ethernet link. */
export type LinkRole = "tunnel" | "container" | "uplink";

/** A link that takes part in the shortcut: a bridge, one of its ports, or the VXLAN link, which is its own bridge. */
export interface ShortcutLink {
  /** The index and the address of the bridge. */
  readonly bridge: number;
  readonly mac: Mac;
  /** The addresses of the bridge's network on all nodes, at most one prefix for each family. The tunnel has none. */
  readonly ranges?: readonly Prefix[];
}

export interface ShortcutTerms {
  /** The time from now for which packets may take the shortcut. */
  readonly routeMs: number;
  /** The examined generation of the nftables ruleset. Without it, new TCP connections take the kernel's path. */
  readonly ruleset?: number | undefined;
  readonly pausesPeers?: boolean;
}

/** The traffic from one client address to one port of a server. */
export interface ShortcutEdge extends EdgeCounts, Omit<Tuple, "sourcePort"> {}

export interface ShortcutControl {
  setTerms(terms: ShortcutTerms): void;
  stop(): void;
  /** Routes that the programs have already found follow a change only after `Datapath.revoke`. */
  setLink(index: number, link: ShortcutLink): void;
  deleteLink(index: number): void;
  /** Returns the tuple of each active UDP flow within `ranges`, as its client sends it. */
  readUdpFlows(ranges: readonly Prefix[], records: "keep" | "remove"): Tuple[];
  /** Returns the traffic since the previous call. */
  takeEdges(): ShortcutEdge[];
}

/** The programs and maps of the flow cache in one network namespace. Methods throw NetErrors. */
export interface Datapath {
  /**
   * Adds the filters for `role` to the link with this index, after all other filters, or replaces them. Returns false
   * and changes nothing if the link has a foreign `ingress` qdisc or a shared filter block, and for a tunnel that runs
   * over IPv6 or has a foreign qdisc or filter. A connection is cached only
   * while its tunnel, its container and its uplink are all attached.
   */
  attach(link: number, role: LinkRole): boolean;
  /** Returns false if the link or one of its filters has gone, or if {@link attach} would now refuse the link. */
  isAttached(link: number, role: LinkRole): boolean;
  /** Returns true if neither {@link detach} nor a later {@link attach} disturbs the link's traffic. */
  canDetachFreely(link: number): boolean;
  /** Removes our filters, and the qdisc if we added it and it is empty. Ignores missing links and filters. */
  detach(link: number): void;

  /** Adds both directions, or neither. `id` is a 32-bit number. Fails with errno E2BIG if the cache is full. */
  insert(id: number, connection: Connection): void;
  /** Deletes both directions and returns their final state. Ignores missing entries. */
  delete(connection: Connection): FlowEntry[];
  /** Reads both directions of one connection. */
  lookup(connection: Connection): FlowEntry[];
  /** Reads all entries in batches. */
  entries(): FlowEntry[];

  /** Has an effect only if the data path was opened with symbols, like the methods for peers. */
  readonly shortcut: ShortcutControl;
  /** Adds both directions of the tunnel to a peer, or neither. They are cached only on an attached uplink. */
  insertPeer(mac: Mac): void;
  deletePeer(mac: Mac): void;
  /** Returns the traffic that bypassed the VXLAN driver since the insertion. */
  readPeer(mac: Mac): FlowCacheTraffic;

  /** Resolves when events are queued, or on {@link close}. Uses no timer. */
  waitForEvents(): Promise<void>;
  /** Dequeues at most `max` events. A full queue drops new events; {@link FlowEntry.ended} is never lost. */
  takeEvents(max: number): FlowEvent[];

  /** Ends all leases, including those of packets that are still on their way through netfilter. */
  revoke(): void;
  /** Lets the programs grant leases that end within `ms` from now. No packet is cached before the first call. */
  renew(ms: number): void;
  /** Stops caching and releases the descriptors. Filters stay until they are detached. */
  close(): void;
}

/** The filters and connections that a previous run left in a network namespace. */
export interface Leftovers {
  /** Indexes of the links that have our filters. */
  readonly links: readonly number[];
  readonly connections: readonly (Connection & { readonly wasReset: boolean })[];
}

/** The entry points for one network namespace. */
export interface FlowKernel {
  /** Loads the watch program. The other programs and the flow maps are created on first use. */
  open(symbols?: Symbols): Datapath;
  /** Returns the indexes of the links that have our filters. Changes nothing. */
  findLinks(): number[];
  /** Finds the filters of a previous run, stops their caching and reads their maps. Loads no program. */
  recover(): Leftovers;
  /** Like {@link Datapath.detach}, for the links of {@link Leftovers}. Release the connections first. */
  detach(link: number): void;
  /** Sends real traffic through the cache in temporary namespaces. Resolves to the reason if that fails. */
  trial(): Promise<string | undefined>;
  /** Finds the kernel functions of the shortcut, and runs a trial with them. Rejects if the shortcut cannot work. */
  prepareShortcut(): Promise<Symbols>;
}
