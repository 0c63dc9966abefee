import type { FeatureContext } from "../../../agent/feature.ts";
import { indexAddressOwners } from "../../../cluster/networks/address-owners.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { type Tuple, tupleKey } from "../../../kernel/conntrack-linux.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { memoLast } from "../../../lib/memo.ts";
import { forEachSliced, runSliced } from "../../../lib/time-slice.ts";
import { type Direction, type PeerView, readDirections, repairFlushedFlows, verifyFlows } from "../../flushed-flows.ts";
import { PROTOCOL_NUMBER } from "../../table/keys.ts";
import { queryNodes } from "../query-nodes.ts";
import { describeNetworks } from "../table-input.ts";
import { MAX_PACKETS, type Packet, QUERY_LIMIT_MS, READ_DIRECTIONS } from "./rpc.ts";

/** The second deletion follows after the flow cache and the other flushed nodes have noticed the flush. */
const DELETING_PASSES = 2;
/**
 * A quiet server can recreate its entry in reverse for as long as the client's node keeps the flow. This is the longest
 * default of net.netfilter.nf_conntrack_udp_timeout_stream.
 */
const WATCH_MS = 180_000;
const UNSUPPORTED = { state: "unsupported", cause: "the node runs an older release or the DC/OS mode" };

/** The repair of one flush. It lasts until no more entries can be reversed, and all nodes have answered. */
export class FlushRepair {
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  /** The monotonic time at which the agent noticed the flush. */
  readonly #flushedAt: number;
  readonly #indexOwners = memoLast(indexAddressOwners);
  #deletionsLeft: number;
  #isWatching = true;
  /** The keys of the open flows that need no further query. */
  #verified = new Set<string>();
  /** The keys of the open flows whose query has failed. */
  #unverified = new Set<string>();
  /** The cause of the failure, by node ID. */
  #silentNodes = new Map<string, string>();

  /** A repair that `isResumed` after a restart deletes nothing, because correct flows have started since the flush. */
  constructor(context: FeatureContext, source: ClusterSource, flushedAt: number, isResumed: boolean) {
    this.#context = context;
    this.#source = source;
    this.#flushedAt = flushedAt;
    this.#deletionsLeft = isResumed ? 0 : DELETING_PASSES;
  }

  get isDone(): boolean {
    return !this.#isWatching && this.#unverified.size === 0;
  }

  /** Returns true if the entries that this node shares with `node` may still be reversed. */
  isPendingFor(node: string): boolean {
    return this.#deletionsLeft > 0 || this.#silentNodes.has(node);
  }

  describeProblem(): string | undefined {
    const [first, ...others] = this.#silentNodes;
    if (first === undefined) return undefined;
    const [id, cause] = first;
    const name = this.#source.facts.view.snapshot().nodes.get(id)?.fact.body.name ?? id;
    const nodes = others.length === 0 ? name : `${name} and ${others.length} more`;
    return `conntrack was flushed, and the agent on ${nodes} does not answer (${cause})`;
  }

  async runPass(cluster: Cluster): Promise<void> {
    const { kernel, clock } = this.#context;
    const isLast = clock.monotonic() - this.#flushedAt >= WATCH_MS;
    const verified = new Set<string>();
    const queryPeers = (flows: readonly Tuple[]) => this.#queryPeers(cluster, flows, verified);
    const options = { kernel, clock, networks: describeNetworks(cluster), queryPeers };
    if (this.#deletionsLeft > 0) {
      await repairFlushedFlows(options);
      // A deleted entry can return in reverse, so the results do not carry over.
      this.#deletionsLeft--;
      return;
    }
    await verifyFlows(options, (flow) => {
      const key = tupleKey(flow);
      if (!this.#verified.has(key)) return this.#isWatching || this.#unverified.has(key);
      verified.add(key);
      return false;
    });
    this.#verified = verified;
    this.#isWatching &&= !isLast;
  }

  /** Adds the flows that need no further query to `verified`. */
  async #queryPeers(cluster: Cluster, flows: readonly Tuple[], verified: Set<string>): Promise<Map<Tuple, PeerView>> {
    const { clock, log } = this.#context;
    const peers = await this.#groupByPeer(cluster, flows);
    const views = new Map<Tuple, PeerView>();
    const options = { clock, limitMs: QUERY_LIMIT_MS, unsupported: UNSUPPORTED };
    const nodes = [...peers.keys()].map((id) => ({ id, name: id }));
    const gaps = await queryNodes(nodes, options, async ({ id }) => {
      const shared = peers.get(id)?.slice(0, MAX_PACKETS) ?? [];
      const request = { packets: shared.map(toPacket), flushAgeMs: clock.monotonic() - this.#flushedAt };
      const { isIntact, directions } = await this.#source.rpc.call(id, READ_DIRECTIONS, request);
      for (const [index, flow] of shared.entries())
        views.set(flow, { direction: directions[index] ?? "untracked", isIntact });
      return undefined;
    });
    for (const { id, cause } of gaps.filter(({ state }) => state === UNSUPPORTED.state)) {
      if (this.#deletionsLeft === DELETING_PASSES)
        log.warn("cannot ask for the direction of UDP flows", { node: id, problem: cause });
      peers.delete(id);
    }
    this.#silentNodes = new Map(gaps.filter(({ id }) => peers.has(id)).map(({ id, cause }) => [id, cause]));
    const unanswered = new Set([...peers.values()].flat().filter((flow) => !views.has(flow)));
    const unverified = new Set<string>();
    await forEachSliced(flows, (flow) => (unanswered.has(flow) ? unverified : verified).add(tupleKey(flow)));
    this.#unverified = unverified;
    return views;
  }

  async #groupByPeer(cluster: Cluster, flows: readonly Tuple[]): Promise<Map<string, Tuple[]>> {
    const peers = new Map<string, Tuple[]>();
    await forEachSliced(flows, (flow) => {
      const owners = [flow.source, flow.destination].map(this.#indexOwners(cluster));
      const id = owners.find((node) => node !== undefined && node.name !== this.#source.self.id)?.name;
      if (id === undefined) return;
      if (!peers.has(id)) peers.set(id, []);
      peers.get(id)?.push(flow);
    });
    return peers;
  }
}

export function answer({ kernel, clock }: FeatureContext, packets: readonly Packet[]): Promise<Direction[]> {
  const tuples = packets.map(([from, sourcePort, to, destinationPort]): Tuple => {
    return {
      protocol: PROTOCOL_NUMBER.udp,
      source: parseIp(from),
      sourcePort,
      destination: parseIp(to),
      destinationPort,
    };
  });
  return runSliced(readDirections(kernel, tuples), clock);
}

function toPacket({ source, sourcePort, destination, destinationPort }: Tuple): Packet {
  return [formatIp(source), sourcePort, formatIp(destination), destinationPort];
}
