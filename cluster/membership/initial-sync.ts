import type { Clock } from "../../lib/clock.ts";

/** Current progress of the initial sync. */
export interface SyncProgress {
  /** This node's replicated state has matched the state of a peer. See GossipNode.hasCaughtUp. */
  readonly hasCaughtUp: boolean;
  /** A large backlog is being received. See GossipNode.isCatchingUp. */
  readonly isCatchingUp: boolean;
  /** Logs that a peer has listed are still missing, even if no backlog is arriving. See GossipNode.isLoading. */
  readonly isLoading: boolean;
  /** This node has had contact with another node since startup. */
  readonly hasHadContact: boolean;
  /** The seeds or the snapshot list other nodes. */
  readonly expectsOthers: boolean;
}

/** Timeout if no peers are known. Existing members would have made contact by then, so this node is the first. */
const NO_PEERS_TIMEOUT_MS = 3000;
/** Timeout if known peers do not respond. This node is partitioned or is the first to restart. */
export const NO_RESPONSE_TIMEOUT_MS = 15_000;
/**
 * Timeout if peers respond, but continuous updates prevent this node's state from matching the state of any peer. The
 * time in which a backlog arrives does not count. Otherwise, any pause in a long transfer would end the sync.
 */
const NO_MATCH_TIMEOUT_MS = 30_000;
/** A longer gap between updates means that the process was stalled. It received nothing, so the time does not count. */
const MAX_GAP_MS = 1000;

/**
 * Decides when the initial sync is complete. Until then, missing data may still be in transit, so the agent removes
 * nothing, treats no node as departed and does not run for leader.
 */
export class InitialSync {
  readonly #clock: Pick<Clock, "monotonic">;
  #updatedAt: number;
  #waitedMs = 0;
  #isSettled = false;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
    this.#updatedAt = clock.monotonic();
  }

  get isSettled(): boolean {
    return this.#isSettled;
  }

  /** Returns true if the initial sync is complete. The result never reverts to false. */
  update({ hasCaughtUp, isCatchingUp, isLoading, hasHadContact, expectsOthers }: SyncProgress): boolean {
    const timeoutMs = hasHadContact
      ? NO_MATCH_TIMEOUT_MS
      : expectsOthers
        ? NO_RESPONSE_TIMEOUT_MS
        : NO_PEERS_TIMEOUT_MS;
    const now = this.#clock.monotonic();
    if (!isCatchingUp) this.#waitedMs += Math.min(now - this.#updatedAt, MAX_GAP_MS);
    this.#updatedAt = now;
    this.#isSettled ||= hasCaughtUp || (!isCatchingUp && !isLoading && this.#waitedMs >= timeoutMs);
    return this.#isSettled;
  }
}
