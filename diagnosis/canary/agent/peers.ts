import * as v from "valibot";
import { isInDcosMode } from "../../../cluster/membership/protocol.ts";
import type { Cluster, ClusterNode } from "../../../cluster/networks/cluster.ts";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Clock } from "../../../lib/clock.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { compareText } from "../../../lib/text/compare.ts";
import { type CanaryPlacement, placeCanary } from "../../../overlay/canary.ts";

/** The time until a peer without a working canary is probed again. */
const PAUSE_MS = 20_000;
/** Bounds the search in a large cluster in which few nodes have a canary. Later turns reach the other nodes. */
const MAX_NODES_PER_TURN = 256;

/** A node whose canary is off has no handler for this method. */
export const DESCRIBE_CANARY = defineMethod({
  name: "canary.describe",
  request: v.object({}),
  response: v.object({
    /** Empty if the canary is not attached, or if the node has no routes to the caller yet. */
    addresses: v.pipe(v.array(v.pipe(v.string(), v.maxLength(64))), v.maxLength(8)),
    attachedMs: v.number(),
    hasHostPort: v.boolean(),
  }),
  timeoutMs: 2000,
});

export interface CanaryPeer extends CanaryPlacement {
  readonly node: ClusterNode;
  readonly name: string;
}

/** Selects the peers to probe, and checks whether a silent peer has a canary at all. */
export class CanaryPeers {
  readonly #source: ClusterSource;
  readonly #clock: Clock;
  readonly #isStatic: boolean;
  /** Monotonic times, by the address of a canary or its host port. */
  readonly #pausedUntil = new Map<string, number>();
  readonly #index = memoLast((cluster: Cluster) => {
    const sorted = cluster.nodes.toSorted((a, b) => compareText(a.name, b.name));
    return { sorted, own: sorted.findIndex(({ name }) => name === this.#source.self.id) };
  });
  readonly #listAlive = memoLast(
    (members: ReturnType<ClusterSource["members"]>) =>
      new Set([...members].flatMap(({ id, status }) => (status === "alive" ? id : []))),
  );

  constructor(source: ClusterSource, clock: Clock, isStatic: boolean) {
    this.#source = source;
    this.#clock = clock;
    this.#isStatic = isStatic;
  }

  isAlive(id: string): boolean {
    return this.#isStatic || id === this.#source.self.id || this.#listAlive(this.#source.members()).has(id);
  }

  /** Returns undefined unless the node is alive and can have a canary on the network. */
  describe(cluster: Cluster, node: ClusterNode, network: string): CanaryPeer | undefined {
    const fact = this.#source.facts.view.snapshot().nodes.get(node.name)?.fact.body;
    if (!this.isAlive(node.name) || !(this.#isStatic || (fact && !isInDcosMode(fact)))) return undefined;
    const placement = placeCanary(cluster, node);
    return placement?.overlay.name === network ? { ...placement, node, name: fact?.name ?? node.name } : undefined;
  }

  /**
   * Yields the peers, starting at a distance from this node that grows with `turn`. Nodes share the turn through their
   * clocks, so each node is also the target of about as many probes as it sends.
   */
  *rotate(cluster: Cluster, network: string, turn: number): Generator<CanaryPeer, undefined> {
    const { sorted, own } = this.#index(cluster);
    for (let step = 0; step < Math.min(sorted.length - 1, MAX_NODES_PER_TURN); step++) {
      const node = sorted[(own + 1 + ((turn + step) % (sorted.length - 1))) % sorted.length];
      const peer = node && this.describe(cluster, node, network);
      if (peer !== undefined) yield peer;
    }
  }

  isPaused(key: string): boolean {
    return this.#clock.monotonic() < (this.#pausedUntil.get(key) ?? 0);
  }

  /** Returns undefined only if the peer confirms that its canary has had the address during all failed attempts. */
  async findExcuse(peer: CanaryPeer, address: string, failingMs: number, hostIp?: string): Promise<string | undefined> {
    const reply = this.#isStatic
      ? undefined
      : await this.#source.rpc.call(peer.node.name, DESCRIBE_CANARY, {}).catch(() => undefined);
    const isPresent = reply?.addresses.includes(address) === true && (hostIp === undefined || reply.hasHostPort);
    if (isPresent) return reply.attachedMs > failingMs ? undefined : `the canary of ${peer.name} has just started`;
    for (const key of this.#pausedUntil.keys()) if (!this.isPaused(key)) this.#pausedUntil.delete(key);
    // A peer that responds is only starting or changing its canary.
    if (reply === undefined || reply.addresses.length > 0)
      this.#pausedUntil.set(hostIp ?? address, this.#clock.monotonic() + PAUSE_MS);
    return `${peer.name} does not confirm that its canary is running`;
  }
}
