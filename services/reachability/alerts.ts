import { LIMIT } from "../../facts/limit.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import type { Clock } from "../../lib/clock.ts";
import { TrieMap } from "../../lib/collections/trie.ts";

/** Long enough for gossip to deliver the alert, and for the other nodes' probes to time out. */
const ALERT_MS = 5000;
/** Limits the gossip traffic while many paths fail. */
const MIN_ALERT_GAP_MS = 60_000;

const listAlertingNodes = TrieMap.createFilter(
  ({ fact, liveness }: NodeView) => liveness === "alive" && fact.body.silentPeers !== undefined,
);

/**
 * In a large cluster, a node probes each peer only rarely, but some node probes it at any time. The first node that
 * finds a broken tunnel therefore alerts the others, which probe that peer and draw their own conclusions.
 */
export class TunnelAlerts {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #publish: (silentPeers: readonly string[] | undefined) => void;
  #raisedAt = Number.NEGATIVE_INFINITY;
  #isRaised = false;

  constructor(clock: Pick<Clock, "monotonic">, publish: (silentPeers: readonly string[] | undefined) => void) {
    this.#clock = clock;
    this.#publish = publish;
  }

  /** Lists both ends of each path in the current alerts, because either end can be at fault. */
  static listSuspects(nodes: Snapshot["nodes"]): string[] {
    return listAlertingNodes(nodes).flatMap(({ fact }) => [fact.owner, ...(fact.body.silentPeers ?? [])]);
  }

  /** Call this in every round with the peers that have just fallen silent. One alert at a time is enough. */
  update(silenced: readonly string[], nodes: Snapshot["nodes"]): void {
    const ageMs = this.#clock.monotonic() - this.#raisedAt;
    if (this.#isRaised && ageMs >= ALERT_MS) {
      this.#isRaised = false;
      this.#publish(undefined);
    }
    if (silenced.length === 0 || ageMs < MIN_ALERT_GAP_MS || listAlertingNodes(nodes).length > 0) return;
    this.#raisedAt = this.#clock.monotonic();
    this.#isRaised = true;
    this.#publish(silenced.slice(0, LIMIT.silentPeers));
  }
}
