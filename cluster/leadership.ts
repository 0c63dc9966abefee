import type { NodeFact } from "../facts/fact.ts";
import type { NodeView, Snapshot } from "../facts/view.ts";
import { parseIp } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { messageOf } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { type Campaign, startCampaign } from "../overlay/leader/campaign.ts";
import { type Tunnel, toAssignmentBody } from "../overlay/leader/fact-body.ts";
import type { OverlayLeader, Publication } from "../overlay/leader/leader.ts";
import type { OverlayNetwork } from "../overlay/leader/network.ts";
import type { LeaderStore } from "../overlay/leader/store.ts";
import type { Assignment, NodeRequest } from "../overlay/leader/types.ts";
import { underlayAddresses } from "./facts-cluster.ts";
import type { ClusterMember } from "./member.ts";

export interface LeadershipOptions {
  readonly member: ClusterMember;
  readonly store: LeaderStore;
  readonly network: OverlayNetwork;
  readonly tunnel: Tunnel;
  /** Declares in the node fact that all assignments of `epoch` are published. Undefined withdraws the claim. */
  readonly claim: (epoch: number | undefined) => void;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Log;
}

/**
 * Runs for overlay leader on a master, passes node updates to the allocator, and publishes its assignments as facts.
 * Starts after the initial sync, so that no live node is mistaken for a departed one.
 */
export class Leadership {
  readonly #options: LeadershipOptions;
  readonly #campaign: Campaign;
  readonly #unsubscribe: () => void;
  /** Assignments of the current term, kept for republishing after a configuration change. */
  readonly #assignments = new Map<string, Assignment>();
  /** Publication errors by node ID. */
  readonly #publishErrors = new Map<string, string>();
  #network: OverlayNetwork;
  /** The last epoch whose assignments this node publishes, possibly from a previous run. 0 if there is none. */
  #epoch: number;

  constructor(options: LeadershipOptions) {
    const { member, store, network, clock, random, log } = options;
    this.#options = options;
    this.#network = network;
    const view = () => member.view.snapshot();
    this.#epoch = view().nodes.get(member.id)?.fact.body.speaks.overlayEpoch ?? 0;
    this.#campaign = startCampaign({
      store,
      network,
      live: (id) => liveNode(view().nodes.get(id)),
      containers: (node, overlay) => view().statuses.get(`${node}/${overlay}`)?.body.containers,
      nodes: () => liveNodes(view()),
      publish: (publication) => this.#publish(publication),
      clock,
      random,
      log,
    });
    this.#unsubscribe = member.view.subscribe(({ nodes }) => {
      for (const { value } of nodes.added) this.#observe(value);
      for (const { before, after } of nodes.changed) if (hasRequestChanged(before, after)) this.#observe(after);
      const hasDeparture = nodes.changed.some(({ after }) => after.liveness !== "alive") || nodes.removed.length > 0;
      if (hasDeparture) this.#retryRejectedNodes();
    });
  }

  leader(): OverlayLeader | undefined {
    return this.#campaign.leader();
  }

  problem(): string | undefined {
    const [unpublished] = this.#publishErrors.values();
    return this.#campaign.problem() ?? this.leader()?.networkProblem ?? unpublished;
  }

  /** Applies a new configuration. If it is rejected, logs the error and keeps the current one. */
  reconfigure(network: OverlayNetwork): void {
    this.#campaign.reconfigure(network).catch((error: unknown) => {
      this.#options.log.error("overlay configuration refused", { problem: messageOf(error) });
    });
  }

  async stop(): Promise<void> {
    this.#unsubscribe();
    await this.#campaign.stop();
  }

  /** Withdraws this node's assignments once a later leader has published a complete set. */
  yieldTo(epoch: number): void {
    if (this.#epoch === 0 || epoch <= this.#epoch || this.leader() !== undefined) return;
    const { member, claim } = this.#options;
    this.#epoch = 0;
    claim(undefined);
    for (const id of this.#assignments.keys()) member.publisher.remove({ kind: "assignment", key: id });
    this.#assignments.clear();
    this.#publishErrors.clear();
    member.publisher.flush();
    member.withdrawStale(["assignment"]);
  }

  #observe(node: NodeView): void {
    const fact = liveNode(node);
    if (fact !== undefined) this.#campaign.observe(fact);
  }

  /** Retries rejected nodes. A departed node may have blocked them, for example by using the same address. */
  #retryRejectedNodes(): void {
    const { nodes } = this.#options.member.view.snapshot();
    for (const id of this.leader()?.registry.refusals.keys() ?? []) {
      const node = nodes.get(id);
      if (node !== undefined) this.#observe(node);
    }
  }

  /**
   * Publishes assignments that are already stored. The completeness claim is written last, so a node that receives the
   * claim already has all assignments.
   */
  #publish({ assignments, withdrawn, network }: Publication): void {
    const { member, claim } = this.#options;
    const epoch = assignments[0]?.epoch ?? network?.epoch ?? this.#epoch;
    const isNewTerm = epoch > this.#epoch;
    if (isNewTerm) this.#beginTerm(epoch);
    for (const assignment of assignments) this.#assignments.set(assignment.node, assignment);
    for (const id of withdrawn) {
      this.#assignments.delete(id);
      this.#publishErrors.delete(id);
    }
    if (network !== undefined) this.#network = network.network;
    // Every assignment includes the configuration, so a new configuration republishes all of them.
    for (const each of network === undefined ? assignments : this.#assignments.values()) this.#publishAssignment(each);
    for (const id of withdrawn) member.publisher.remove({ kind: "assignment", key: id });
    member.publisher.flush();
    if (isNewTerm) member.withdrawStale(["assignment"]);
    claim(epoch);
  }

  /** Withdraws the previous term's assignments, except those that the new term's first publication repeats. */
  #beginTerm(epoch: number): void {
    for (const id of this.#assignments.keys()) this.#options.member.publisher.remove({ kind: "assignment", key: id });
    this.#assignments.clear();
    this.#publishErrors.clear();
    this.#epoch = epoch;
  }

  #publishAssignment(assignment: Assignment): void {
    const { member, tunnel, log } = this.#options;
    const body = toAssignmentBody(assignment, this.#network, tunnel);
    const key = assignment.node;
    this.#publishErrors.delete(key);
    try {
      if (body === undefined) member.publisher.remove({ kind: "assignment", key });
      else member.publisher.put({ kind: "assignment", key, body });
    } catch (error) {
      const problem = messageOf(error);
      log.error("assignment not published", { node: key, problem });
      this.#publishErrors.set(key, `node ${key} has no overlay assignment: ${problem}`);
    }
  }
}

/** Returns a node's allocation request, or undefined unless the node is alive and has an underlay address. */
function liveNode(node: NodeView | undefined): NodeRequest | undefined {
  return node?.liveness === "alive" ? toNodeRequest(node.fact) : undefined;
}

function toNodeRequest({ key: id, body }: NodeFact): NodeRequest | undefined {
  const addresses = underlayAddresses(body.addresses.map(parseIp));
  return addresses && { id, ...addresses, wish: body.wish };
}

function* liveNodes({ nodes }: Snapshot): Generator<NodeRequest> {
  for (const node of nodes.values()) {
    const fact = liveNode(node);
    if (fact !== undefined) yield fact;
  }
}

function hasRequestChanged(before: NodeView, after: NodeView): boolean {
  return before.liveness !== after.liveness || !Bun.deepEquals(toNodeRequest(before.fact), toNodeRequest(after.fact));
}
