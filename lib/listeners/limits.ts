export interface ConnectionLimits {
  readonly total: number;
  readonly perClient: number;
  /** Time from accepting a connection to its first complete message. */
  readonly handshakeMs: number;
  /** Time from one complete message to the next. */
  readonly idleMs: number;
}

/** The limits of each listener. The keys are metric label values. Keep docs/reference/limits.md in sync. */
export const LISTENER_LIMITS = {
  /** Also covers join and peer RPC connections, which use the gossip port. */
  gossip: { total: 512, perClient: 64, handshakeMs: 10_000, idleMs: 15_000 },
  /** Separate from `gossip`, so that inbound connections cannot prevent a node from contacting its peers. */
  "gossip-outbound": { total: 256, perClient: 1, handshakeMs: 10_000, idleMs: 15_000 },
  /**
   * The per-client quota is high enough that a client first reaches the API's own request limits, which return an
   * explanation.
   */
  api: { total: 1024, perClient: 256, handshakeMs: 10_000, idleMs: 60_000 },
  /** RFC 7766 section 6.2.2 recommends a loose quota, because one address may represent many resolvers. */
  dns: { total: 1024, perClient: 256, handshakeMs: 10_000, idleMs: 10_000 },
  /** The DNS listeners inside all containers together. Each container counts as one client. */
  "container-dns": { total: 1024, perClient: 64, handshakeMs: 10_000, idleMs: 10_000 },
  "mesos-dns": { total: 1024, perClient: 256, handshakeMs: 10_000, idleMs: 10_000 },
  /** The Docker engine is the only client. */
  "docker-plugin": { total: 512, perClient: 512, handshakeMs: 10_000, idleMs: 60_000 },
  /** Each process counts as a separate client, and the CNI relay opens only one connection. */
  cni: { total: 512, perClient: 8, handshakeMs: 10_000, idleMs: 10_000 },
  /** Serves the probes of other nodes, inside the canary's namespace. */
  canary: { total: 256, perClient: 32, handshakeMs: 10_000, idleMs: 10_000 },
} as const satisfies Record<string, ConnectionLimits>;

export type ListenerName = keyof typeof LISTENER_LIMITS;
