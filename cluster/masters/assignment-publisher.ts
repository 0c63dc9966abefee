import { messageOf } from "../../lib/error.ts";
import { type Tunnel, toAssignmentBody } from "../allocation/fact-body.ts";
import type { Publication } from "../allocation/leader.ts";
import type { OverlayNetwork } from "../allocation/network.ts";
import type { Assignment } from "../allocation/types.ts";
import { type MastersContext, nodeEpoch, nodeFact } from "./context.ts";

/**
 * Publishes a leader's assignments as facts. The facts stay published after the leader's term ends, until the next
 * leader replaces them.
 */
export class AssignmentPublisher {
  readonly #context: MastersContext;
  /** Assignments of the current term, kept for republishing after a configuration change. */
  readonly #assignments = new Map<string, Assignment>();
  /** Publication errors by node ID. */
  readonly #errors = new Map<string, string>();
  #network: OverlayNetwork | undefined;
  /**
   * The epoch of the assignments that this node publishes, or 0 if it publishes none. The assignments may date from a
   * previous run.
   */
  #epoch: number;

  constructor(context: MastersContext) {
    this.#context = context;
    this.#epoch = nodeEpoch(nodeFact(context.member, context.member.id));
  }

  problem(): string | undefined {
    return this.#errors.values().next().value;
  }

  /**
   * Publishes assignments that are already stored. The node fact's claim that the epoch is fully published is written
   * last, so a node that receives the claim already has all assignments.
   */
  publish({ assignments, withdrawn, network }: Publication, tunnel: Tunnel): void {
    const { member, ownFacts } = this.#context;
    const epoch = assignments[0]?.epoch ?? network?.epoch ?? this.#epoch;
    const isNewTerm = epoch > this.#epoch;
    if (isNewTerm) this.#reset(epoch);
    for (const assignment of assignments) this.#assignments.set(assignment.node, assignment);
    for (const id of withdrawn) this.#withdraw(id);
    this.#network = network?.network ?? this.#network;
    // Every assignment includes the configuration, so a new configuration republishes all of them.
    for (const each of network === undefined ? assignments : this.#assignments.values()) this.#put(each, tunnel);
    member.publisher.flush();
    if (isNewTerm) member.withdrawStale(["assignment"]);
    ownFacts.claimOverlay(epoch);
  }

  /**
   * Withdraws this node's assignments if they are older than `epoch`, an epoch that another leader has fully published.
   */
  yieldTo(epoch: number): void {
    if (this.#epoch === 0 || epoch <= this.#epoch) return;
    const { member, ownFacts } = this.#context;
    ownFacts.claimOverlay(undefined);
    this.#reset(0);
    member.publisher.flush();
    member.withdrawStale(["assignment"]);
  }

  #reset(epoch: number): void {
    for (const id of this.#assignments.keys()) this.#withdraw(id);
    this.#epoch = epoch;
  }

  #withdraw(id: string): void {
    this.#assignments.delete(id);
    this.#errors.delete(id);
    this.#context.member.publisher.remove({ kind: "assignment", key: id });
  }

  #put(assignment: Assignment, tunnel: Tunnel): void {
    const { member, log } = this.#context;
    const body = this.#network && toAssignmentBody(assignment, this.#network, tunnel);
    const key = assignment.node;
    this.#errors.delete(key);
    try {
      if (body === undefined) member.publisher.remove({ kind: "assignment", key });
      else member.publisher.put({ kind: "assignment", key, body });
    } catch (error) {
      const problem = messageOf(error);
      log.error("assignment not published", { node: key, problem });
      this.#errors.set(key, `node ${key} has no overlay assignment: ${problem}`);
    }
  }
}
