import type { Ip } from "../../lib/address.ts";

/** A tracked connection, in its original direction. */
export interface Flow {
  /** IP protocol number, such as 6 (TCP), 17 (UDP) or 132 (SCTP). */
  readonly protocol: number;
  readonly source: Ip;
  readonly destination: Ip;
  readonly sourcePort: number;
  readonly destinationPort: number;
  /** Source of the reply direction. After DNAT, this is the backend. */
  readonly replySource: Ip;
  readonly replySourcePort: number;
  /** Set if no packet has been seen in the reply direction. */
  readonly isUnanswered?: true;
}

export type FlowEnds = Pick<Flow, "source" | "destination">;

/** The original destination of a flow. */
export type FlowDestination = Pick<Flow, "protocol" | "destination" | "destinationPort">;

/** The source address of one direction of a flow. */
export interface FlowSource {
  readonly direction: "original" | "reply";
  readonly source: Ip;
}

/** The number of open connections to one destination that were translated to one backend. */
export interface OpenFlows extends Omit<Flow, "source" | "sourcePort"> {
  readonly count: number;
}

/** Connection tracking of one namespace. Only kernel/packet-path/conntrack/ calls the methods that delete. */
export interface Conntrack {
  list(family: 4 | 6): Flow[];
  /** Lists the matching flows of one IP protocol without blocking. */
  listAsync(family: 4 | 6, protocol: number, match: (flow: Flow) => boolean): Promise<Flow[]>;
  /**
   * Counts the established TCP connections and the UDP flows that have destination NAT. The dump and its decoding run
   * on another thread. With `only`, counts all flows to that destination instead, including those without NAT.
   */
  countTranslated(only?: FlowDestination): Promise<OpenFlows[]>;
  /**
   * Deletes matching flows and returns the count, ignoring flows that have already ended. `only` is an optimization
   * that lets Linux 5.8 and later filter the dump; `match` still applies.
   */
  delete(family: 4 | 6, match: (flow: Flow) => boolean, only?: FlowDestination | FlowSource): number;
  /**
   * Like {@link delete}, but does not block. The kernel scans its entire hash table, which takes 10 ms or more even
   * with few flows.
   */
  deleteAsync(family: 4 | 6, match: (flow: Flow) => boolean, only?: FlowDestination): Promise<number>;
  /**
   * Deletes the flows between matching addresses that have no NAT and have never received a reply, and returns the
   * count. Includes protocols without ports, such as ICMP.
   */
  deleteUnanswered(family: 4 | 6, match: (ends: FlowEnds) => boolean): number;
}
