/** Protocol timings and limits. They should match across a cluster, but can be changed one node at a time. */
export interface GossipSettings {
  /** Interval between a node's probes. */
  readonly probeIntervalMs: number;
  /** Timeout for a direct probe, after which indirect probes start. */
  readonly directTimeoutMs: number;
  /** Total timeout for a probe, after which the target is suspected. */
  readonly probeTimeoutMs: number;
  /** Number of helpers used for an indirect probe. */
  readonly indirectProbes: number;
  /** Timeout for a fully confirmed suspicion. */
  readonly suspicionMinMs: number;
  /** Timeout for an unconfirmed suspicion. */
  readonly suspicionMaxMs: number;
  /** Number of independent confirmations that reduce the suspicion timeout to its minimum. */
  readonly confirmations: number;
  /** Average number of nodes that immediately probe a newly suspected member. */
  readonly suspectProbers: number;
  /** Minimum interval between rumor rounds, used to batch updates. The interval doubles while no new rumor arrives. */
  readonly gossipDelayMs: number;
  /** Maximum interval between rounds while rumors are queued. */
  readonly gossipIntervalMs: number;
  /** Number of members that receive rumors in each round. */
  readonly fanout: number;
  /** Minimum interval between the anti-entropy exchanges that a node starts. */
  readonly reconcileGapMs: number;
  /** Interval between attempts to reach dead members and missing seeds. */
  readonly reconnectIntervalMs: number;
  /** Interval between join attempts while no other member is known. */
  readonly joinIntervalMs: number;
  /** Time after the first peer contact at which members known only from the snapshot are marked unreachable. */
  readonly rememberMs: number;
  /** Time after startup at which those members are marked unreachable if no peer has made contact. */
  readonly rememberAloneMs: number;
  /** Retention period for a dead node and its facts, once they are no longer in use. */
  readonly forgetAfterMs: number;
  /** Retention period for a deleted fact's tombstone. */
  readonly tombstoneLifetimeMs: number;
  /** Maximum plaintext per datagram. With headers and encryption, it fits a 1500-byte MTU. */
  readonly datagramBytes: number;
  /** Maximum plaintext per stream frame, unless a single message is larger. */
  readonly frameBytes: number;
  /** Size limit of the member table. Additional members are rejected. */
  readonly maxMembers: number;
  /**
   * Maximum number of facts per owner, excluding tombstones. The limit must be large, because a Mesos master publishes
   * every task in its cluster.
   */
  readonly maxFactsPerOwner: number;
  /** Maximum number of tombstones per owner. The oldest tombstones are discarded first. */
  readonly maxRemovalsPerOwner: number;
  /** Limit on the total size of an owner's keys and values. */
  readonly maxBytesPerOwner: number;
}

const HOUR = 3_600_000;

/** Defaults for a single data center. README.md explains how the timings interact. */
export const DEFAULT_SETTINGS: GossipSettings = {
  probeIntervalMs: 300,
  directTimeoutMs: 250,
  probeTimeoutMs: 600,
  indirectProbes: 3,
  suspicionMinMs: 1200,
  suspicionMaxMs: 5000,
  confirmations: 3,
  suspectProbers: 8,
  gossipDelayMs: 10,
  gossipIntervalMs: 100,
  fanout: 3,
  reconcileGapMs: 250,
  reconnectIntervalMs: 2000,
  joinIntervalMs: 1000,
  rememberMs: 30_000,
  rememberAloneMs: 15_000,
  forgetAfterMs: 72 * HOUR,
  tombstoneLifetimeMs: 24 * HOUR,
  datagramBytes: 1350,
  frameBytes: 48 * 1024,
  maxMembers: 20_000,
  maxFactsPerOwner: 250_000,
  maxRemovalsPerOwner: 250_000,
  maxBytesPerOwner: 256 * 1024 * 1024,
};

/** Fixed limits of the wire format. A message that exceeds one is malformed. */
export const WIRE = {
  /** Characters in a node name. */
  name: 253,
  /** Characters in an `address:port` string. */
  address: 64,
  /** Bytes in a fact key. */
  key: 1024,
  /** Bytes in a fact value. */
  value: 60_000,
  /** Messages in a packet, or items in any list. */
  list: 4096,
  /** Bytes in an encrypted stream frame. */
  frame: 128 * 1024,
} as const;
