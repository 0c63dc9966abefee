import type { Tuple } from "../../../kernel/conntrack/linux.ts";
import type { Mac } from "../../../kernel/kernel.ts";
import type { Prefix } from "../../../lib/address.ts";
import type { NetworkGuard } from "../../../lib/net/network-guard.ts";

/** Maximum number of leased connections of each address family. */
export const MAX_CONNECTIONS = 16_384;
export const MAX_PEERS = 16_384;
/** The time for which the programs trust a route, or the kernel's treatment of one packet. */
export const LEASE_MS = 1000;

/** A `port` is the host's end of a container's veth pair, and an `uplink` carries VXLAN packets. */
export type LinkRole = "port" | "vxlan" | "wireguard" | "uplink";

/** The place of a sender or a receiver, as this node sees it. */
export type End = "port" | "tunnel";

/** A link whose packets the programs may take. A tunnel is its own bridge, and has only the required fields. */
export interface CachedLink {
  readonly role: Exclude<LinkRole, "uplink">;
  readonly bridge: number;
  readonly bridgeMac: Mac;
  readonly containerMac?: Mac;
  /** The addresses of the network on all nodes, at most one prefix for each family. */
  readonly ranges?: readonly Prefix[];
  /** With `bridgeNetfilter`, a policy can apply, so only a packet with a mark from nftables shows an edge. */
  readonly guard?: Pick<NetworkGuard, "bindAddresses" | "bridgeNetfilter">;
  readonly allowsLeases?: boolean;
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
   * The kernel has forwarded about 64 packets within 8 seconds that arrived with `tuple`. A connection that stays
   * uncached is reported at most once per second.
   */
  | { readonly kind: "busy"; readonly tuple: Tuple; readonly isSenderLocal: boolean }
  /** One direction of a connection has ended and takes the kernel's path from now on. */
  | { readonly kind: "ended"; readonly id: number; readonly reason: EndReason }
  /** A TCP connection has moved from conntrack to an edge. */
  | { readonly kind: "learned"; readonly tuple: Tuple };

/** One direction of a leased connection. */
export interface FlowEntry {
  readonly id: number;
  readonly isReply: boolean;
  /** Packets that bypassed netfilter since the insertion. As in nftables counters, a GSO packet counts once. */
  readonly packets: number;
  /** The IP length of those packets. */
  readonly bytes: number;
  readonly ended: EndReason | undefined;
}
