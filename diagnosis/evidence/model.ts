import type { Direction, KernelEvent, NeighborDrop, Packet, TracedProtocol } from "../../kernel/trace/events.ts";
import type { DropRule } from "../firewall/ruleset.ts";

/** One client's traffic. */
export interface CapturedFlow {
  readonly protocol: TracedProtocol;
  /** The client's address before any SNAT. Either this address or `destination` is required. */
  readonly source?: string | undefined;
  /**
   * The client's port, or the identifier of an ICMP echo. If it is absent, the capture selects the first attempt to
   * reach `destinationPort` that gets no reply, and the result's flow has that attempt's port.
   */
  readonly sourcePort?: number | undefined;
  /** Required without `sourcePort`. */
  readonly destinationPort?: number | undefined;
  /** Without `sourcePort`: up to three ports that DNAT may lead to. Another node needs them to follow SNAT. */
  readonly serverPorts?: readonly number[] | undefined;
  /** The address that the client connects to. It identifies the flow only if `source` or `sourcePort` is absent. */
  readonly destination?: string | undefined;
}

/** The bridges and tunnels of dcos-net. */
export const CLUSTER_LINK = /^(?:[md]-[\w.-]+|vtep\d+|dcos-wg)$/;

/** These conditions stop a packet. */
export const FAULTS = [
  "forwarding-off",
  "no-route",
  "route-rejects",
  "unassigned",
  "detour",
  "destination-is-local",
  "source-is-local",
  "reverse-path",
  "ttl-expired",
  "link-down",
  "no-carrier",
  "small-mtu",
  "port-detached",
  "port-blocked",
  "port-isolated",
  "vlan-mismatch",
  "hairpin-off",
  "flooding-off",
  "wrong-port",
  "wrong-mac",
  "duplicate-mac",
  "duplicate-address",
  "address-missing",
  "ipv6-disabled",
  "dad-failed",
  "no-owner",
  "arp-off",
  "arp-ignore",
  "no-neighbor",
  "accept-queue-full",
  "conntrack-full",
] as const;
/** Healthy flows meet these conditions too. They explain a failure only together with other evidence. */
const CIRCUMSTANCES = [
  "override",
  "specific-route",
  "preferred-default",
  "port-route",
  "local-address",
  "static-neighbor",
  "old-conntrack",
  "foreign-source",
  "qdisc",
  "xdp",
  "tc-ingress",
] as const;
export const CONDITIONS = [...FAULTS, ...CIRCUMSTANCES] as const;

/** A kernel state on the packet's path. It is read at the end of a capture, in the namespace that can repair it. */
export interface ConditionEvent {
  readonly type: "condition";
  readonly packet: Packet;
  readonly condition: (typeof CONDITIONS)[number];
  readonly device?: string | undefined;
  /** The address that was looked up, resolved or translated to. */
  readonly address?: string | undefined;
  /** The condition's main detail, such as the correct MAC address or the length of the accept queue. */
  readonly value?: string | undefined;
  /** The route's gateway, or the default gateway that a container lacks. */
  readonly gateway?: string | undefined;
  /** The bridge ports involved. */
  readonly ports?: readonly string[] | undefined;
  /** The deciding route, as arguments of `ip route`. */
  readonly route?: readonly string[] | undefined;
  /** The next hop of the route that the deciding route hides, as arguments of `ip route`. */
  readonly hiddenHop?: readonly string[] | undefined;
  /** The deciding policy rule, as arguments of `ip rule`, if another program has added it. */
  readonly policy?: readonly string[] | undefined;
  /** Removing only the route would not change the path. */
  readonly isPolicyAtFault?: boolean | undefined;
  /** The lookup was for the way back to the packet's sender. */
  readonly isReturn?: boolean | undefined;
}

export type EvidenceEvent = KernelEvent | ConditionEvent;

/** The events in one network namespace. Netfilter events are in order, and drops and conditions follow them. */
export interface NamespaceEvidence {
  /** Absent for the host's namespace. `netns` is a path for `nsenter --net`. */
  readonly container?: { readonly name: string; readonly netns: string } | undefined;
  /** False if the namespace has no netfilter events because it was not traced. */
  readonly isTraced: boolean;
  /** True if events were lost. The absence of an event then proves nothing. */
  readonly isTruncated: boolean;
  readonly events: readonly EvidenceEvent[];
  readonly neighborDrops?: readonly NeighborDrop[] | undefined;
}

/** The result of a capture on one node. */
export interface NodeCapture {
  /** The port of the selected attempt, for a flow without `sourcePort`. */
  readonly sourcePort?: number | undefined;
  readonly namespaces: readonly NamespaceEvidence[];
  /** The parts of the capture that were unavailable, such as drop reasons on an old kernel. */
  readonly limits: readonly string[];
}

/** The reason that a node has no capture. */
export interface CaptureGap {
  readonly state: "unreachable" | "busy" | "failed";
  readonly cause: string;
}

export interface NodeEvidence extends NodeCapture {
  /** The node's name. */
  readonly node: string;
  readonly gap?: CaptureGap | undefined;
}

export interface Evidence {
  readonly flow: CapturedFlow;
  /** The client's node comes first. */
  readonly nodes: readonly NodeEvidence[];
}

/** The conclusion from a capture. Every statement in it was observed. */
export interface Explanation {
  /**
   * - `rule`: an nftables rule or chain policy dropped or rejected the packet.
   * - `drop`: the kernel dropped the packet for another known reason.
   * - `diverted`: another program's rule or an old conntrack entry changed the packet, and the flow then failed.
   * - `last-seen`: the cause is unknown, and `cause` states the last point where the packet was seen.
   * - `answered`: a reply reached the client.
   * - `unseen`: no packet of the flow was captured.
   */
  readonly kind: "rule" | "drop" | "diverted" | "last-seen" | "answered" | "unseen";
  /** One sentence without a final period. It names the node. */
  readonly cause: string;
  /** The node of the drop or the last point. Run `command` there. */
  readonly node?: string;
  readonly container?: string;
  readonly direction?: Direction;
  /** The suggested fix. It quotes `command` in backticks. */
  readonly remedy?: string;
  /** A shell command that removes the cause. */
  readonly command?: string;
  /** `isOwn` marks a table of dcos-net, such as network policy. Such a rule has no `command`. */
  readonly rule?: DropRule & { readonly isOwn: boolean };
  /** For `drop`: a stable identifier, such as `no-listener` or `forwarding-off`. */
  readonly reason?: string;
  /** Missing evidence, such as a node that did not respond. */
  readonly notes: readonly string[];
}

/** The limits of a {@link CaptureRequest}. */
export const MAX_PEERS = 4;
export const MAX_SERVERS = 8;

export interface CaptureRequest {
  readonly flow: CapturedFlow;
  /** The IDs or names of up to four other nodes that also capture. */
  readonly peers?: readonly string[] | undefined;
  /** The peer on which the client runs. By default, the client runs on this node. */
  readonly clientNode?: string | undefined;
  /**
   * Up to eight addresses at which the flow should arrive, such as the backends of a virtual IP. Containers with these
   * addresses or the flow's addresses are traced too, and DNAT to them is not a diversion.
   */
  readonly servers?: readonly string[] | undefined;
  /** The capture stops after this time, even if its result is never collected. Defaults to 10 s, at most 30 s. */
  readonly durationMs?: number | undefined;
}

export interface CaptureResult {
  readonly evidence: Evidence;
  readonly explanation: Explanation;
}
