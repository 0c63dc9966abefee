// The events of a kernel capture in one network namespace.

export type TracedProtocol = "tcp" | "udp" | "icmp";

/** Selects packets by the client's port, which DNAT never changes and SNAT preserves unless the port is taken. */
export interface PacketFilter {
  readonly family: 4 | 6;
  readonly protocol: TracedProtocol;
  /** The client's port, or the identifier of an ICMP echo. */
  readonly port?: number | undefined;
  /** Without `port`, the filter selects the connection attempts to these ports, and all attempts of `client`. */
  readonly serverPorts?: readonly number[] | undefined;
  readonly client?: string | undefined;
  /** The UDP ports of VXLAN tunnels whose packets may carry the flow. */
  readonly tunnelPorts: readonly number[];
}

/** A request travels from the client to the server. */
export type Direction = "request" | "reply";

/** The headers of a packet at the time of an event. */
export interface Packet {
  readonly direction: Direction;
  /** True for the outer VXLAN packet. The addresses and ports are then the tunnel's. */
  readonly isTunnel: boolean;
  readonly source: string;
  readonly destination: string;
  /** Both ports are the identifier for an ICMP echo. */
  readonly sourcePort: number;
  readonly destinationPort: number;
  readonly isReset?: boolean | undefined;
  readonly destinationMac?: string | undefined;
  readonly ttl?: number | undefined;
  /** The length of the IP packet. */
  readonly bytes?: number | undefined;
  readonly mark?: number | undefined;
}

export type Hook = "ingress" | "prerouting" | "input" | "forward" | "output" | "postrouting";

interface HookEvent {
  readonly packet: Packet;
  /** Equal for the events of one packet at one hook, even if NAT changes the headers. */
  readonly traceId: number;
  /** The table's family, such as `inet` or `bridge`. */
  readonly family: string;
  readonly hook: Hook;
  readonly incoming?: string | undefined;
  readonly outgoing?: string | undefined;
}

/**
 * The packet reached a netfilter hook (`start`), passed all of it (`end`), or is next to an iptables-legacy table.
 * Only the first packet of a tracked connection reaches `nat`.
 */
export interface SeenEvent extends HookEvent {
  readonly type: "seen";
  readonly position: "start" | "end" | "nat" | "before-legacy" | "after-legacy";
  readonly legacyTable?: string | undefined;
}

/** A rule or a chain's policy. */
export interface RuleReference {
  readonly family: string;
  readonly table: string;
  readonly chain: string;
  /** Absent for the chain's policy. */
  readonly handle?: number | undefined;
  /** Absent for a policy, and if the rule was removed before the capture ended. */
  readonly text?: string | undefined;
}

/** `alter` is any other matching rule without a verdict. Only its text shows its effect. */
export const RULE_VERDICTS = ["drop", "queue", "steal", "dnat", "snat", "mark", "alter"] as const;

/** A rule or chain policy stopped or changed the packet. */
export interface RuleEvent extends HookEvent, RuleReference {
  readonly type: "rule";
  readonly verdict: (typeof RULE_VERDICTS)[number];
  /** Set for a chain's policy if ufw manages the chain. */
  readonly hasUfw?: true | undefined;
  /** The destination after DNAT, or the source after SNAT. */
  readonly target?: { readonly address: string; readonly port: number } | undefined;
}

/** A rule dropped an ARP or NDP packet, which may belong to any flow. */
export interface NeighborDrop extends RuleReference {
  /** The address that the packet asks for or announces (`toNeighborSubject`). */
  readonly subject: string;
  /** The outgoing bridge port. */
  readonly port?: string | undefined;
}

/** The kernel freed the packet as a drop (`skb:kfree_skb`). */
export interface DropEvent {
  readonly type: "drop";
  readonly packet: Packet;
  /** The running kernel's name for the reason without `SKB_DROP_REASON_`, such as `TC_EGRESS`. */
  readonly reason: string;
  /** The kernel function that dropped the packet. */
  readonly location: string;
  readonly device?: string | undefined;
}

export type KernelEvent = SeenEvent | RuleEvent | DropEvent;

/** Returns true for the nftables tables of dcos-net. */
export function isOwnTable(table: string): boolean {
  return table.startsWith("dcos_");
}
