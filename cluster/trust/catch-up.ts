import type { Services } from "../../lib/services.ts";

const MIN_INTERVAL_MS = 3000;
const MAX_INTERVAL_MS = 60_000;
const PROBES_PER_ROUND = 3;

export interface CatchUpOptions extends Pick<Services, "clock" | "random"> {
  /** Returns the nodes that may have a secret that this node lacks. */
  readonly candidates: () => string[];
  /** Returns the number of live nodes, including this node. */
  readonly liveCount: () => number;
  /** Returns the number of packets so far that were encrypted with an unknown secret. */
  readonly foreignPackets: () => number;
  readonly probe: (node: string) => void;
}

/**
 * Schedules peer RPC probes of trusted nodes that gossip cannot reach. The probes are needed because gossip cannot
 * distinguish a node that has switched to a newer secret from a node that is down.
 */
export class CatchUp {
  readonly #options: CatchUpOptions;
  #probedAt = Number.NEGATIVE_INFINITY;
  #intervalMs = MIN_INTERVAL_MS;
  #foreignPackets = 0;

  constructor(options: CatchUpOptions) {
    this.#options = options;
  }

  resetBackoff(): void {
    this.#intervalMs = MIN_INTERVAL_MS;
  }

  /** Starts a round of probes if one is due. */
  poll(): void {
    const { clock, random, candidates, liveCount, foreignPackets, probe } = this.#options;
    if (foreignPackets() !== this.#foreignPackets) this.resetBackoff();
    if (clock.monotonic() - this.#probedAt < this.#intervalMs) return;
    this.#foreignPackets = foreignPackets();
    this.#probedAt = clock.monotonic();
    this.#intervalMs = Math.min(MAX_INTERVAL_MS, this.#intervalMs * 1.5);
    const nodes = candidates();
    // The live nodes share the work, so an absent node receives a few probes regardless of the cluster's size.
    if (nodes.length === 0 || random() * liveCount() > nodes.length * PROBES_PER_ROUND) return;
    for (let count = 0; count < PROBES_PER_ROUND; count += 1) {
      const [node] = nodes.splice(Math.floor(random() * nodes.length), 1);
      if (node !== undefined) probe(node);
    }
  }
}
